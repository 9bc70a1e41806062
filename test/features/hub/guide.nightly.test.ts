/**
 * Runs the examples of docs/ml-teams.md in one shell, against two sites. A third store stands in for huggingface.co.
 * The Python examples need PyTorch and other large libraries.
 */

import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { sh } from '../../../src/base/shell.ts';
import { awsEnvironment, type PythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, type Missing, output } from '../../api/s3/stock-clients/support/presence.ts';
import { edited, examples, exampleWith } from '../../clients/python/guide.ts';
import { buildWheel } from '../../clients/python/wheel.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { startTestS3Api } from '../../support/s3-api.ts';
import {
  datasetsClient,
  hubClient,
  hubEnvironment,
  orbaxClient,
  rayClient,
  rayEnvironment,
  trainersClient,
} from './clients.ts';
import { storeRepository } from './stored-repository.ts';
import { Uploader } from './uploader.ts';

const root = join(import.meta.dirname, '../../..');

type Tools = Readonly<Record<'hf' | 'transformers' | 'datasets' | 'orbax' | 'ray', PythonTool>>;

async function installTools(): Promise<Tools | Missing> {
  const tools = {
    hf: await hubClient(),
    transformers: await trainersClient(),
    datasets: await datasetsClient(),
    orbax: await orbaxClient(),
    ray: await rayClient(),
  };
  return Object.values(tools).find((tool) => 'missing' in tool) ?? (tools as Tools);
}

/** Runs a command with a new key that has the guide's policy and the name of a run. */
const withKeyOf = `with_key_of() {
  local key=$(copyset key create "$1" --policy trainer.json)
  field() { node -p "JSON.parse(process.argv[1]).$1" "$key"; }
  AWS_ACCESS_KEY_ID=$(field accessKeyId) AWS_SECRET_ACCESS_KEY=$(field secretAccessKey) "\${@:2}"
}`;

function pythonCommand(code: string, tools: Tools): string {
  if (code.startsWith('# train.py')) return sh`printf %s ${code} > train.py`;
  const library = (['datasets', 'orbax', 'ray'] as const).find((name) =>
    new RegExp(`^(from|import) ${name}`, 'm').test(code),
  );
  const { python } = tools[library ?? 'transformers'];
  const twoRanks = `${python} -m torch.distributed.run --standalone --nproc-per-node 2 --no-python`;
  const command = `${code.includes('TrainingArguments') ? twoRanks : ''} ${python} ${sh`-c ${code}`}`;
  const run = /s3:\/\/runs\/(\w+)/.exec(code)?.[1];
  return run === undefined ? command : `with_key_of ${run} ${command}`;
}

function runSteps(steps: readonly string[], { transformers }: Tools, env: NodeJS.ProcessEnv): Promise<string> {
  const script = [
    'cd',
    withKeyOf,
    `torchrun() { with_key_of large ${transformers.python} -m torch.distributed.run "$@"; }`,
    sh`copyset() { node ${join(root, 'src/cli/main.ts')} "$@"; }`,
    ...steps,
  ];
  return output('bash', ['-euxc', script.join('\n')], env);
}

const saveSmallModel = `
import sys, transformers
config = transformers.GPT2Config(n_layer=2, n_embd=256, n_head=2, vocab_size=1000, bos_token_id=0, eos_token_id=0)
transformers.GPT2LMHeadModel(config).save_pretrained(sys.argv[1])`;

/** Writes the files that the guide expects, and returns those of the model. */
async function prepareFiles(folder: string, { transformers }: Tools): Promise<Record<string, Buffer>> {
  const model = ['config.json', 'model.safetensors'];
  const oldRun = [900, 1000].flatMap((step) =>
    ['.metadata', '__0_0.distcp'].map((each) => `old-run/step-${step}/${each}`),
  );
  for (const name of [...oldRun, ...model.map((each) => `classifier/${each}`), 'reviews/train.jsonl']) {
    await mkdir(dirname(join(folder, name)), { recursive: true });
    await writeFile(join(folder, name), '{"text": "a good film"}\n');
  }
  await output(transformers.python, ['-c', saveSmallModel, join(folder, 'classifier')], {});
  const read = async (name: string) => [name, await readFile(join(folder, 'classifier', name))] as const;
  return Object.fromEntries(await Promise.all(model.map(read)));
}

function environmentOf({ server, directory }: TestSite, home: string, { hf }: Tools): NodeJS.ProcessEnv {
  return {
    ...awsEnvironment({ endpoint: server.endpoint, ...server.credentials }),
    // The guide must set the endpoint itself, and nothing may reach the public Hub before it has.
    ...hubEnvironment({ endpoint: 'http://127.0.0.1:1', home }),
    ...rayEnvironment(home),
    PATH: [dirname(process.execPath), dirname(hf.python), process.env.PATH].join(':'),
    COPYSET_DIR: directory,
    // Python would import the cache's folder `datasets` if it were in the working directory.
    HF_HOME: join(home, 'cache'),
    ACCELERATE_USE_CPU: '1',
    GLOO_SOCKET_IFNAME: 'lo',
    HF_UPDATE_DOWNLOAD_COUNTS: '0',
  };
}

/**
 * Runs the examples that the test of kills does not cover for more steps. They must not write their first steps again.
 */
async function resumeTrainers(tools: Tools, site: TestSite, env: NodeJS.ProcessEnv): Promise<void> {
  const list = async () => (await site.client().listObjectsV2({ Bucket: 'runs' })).Contents ?? [];
  // The rule may remove the commit that the rollback has replaced.
  const before = (await list()).filter(({ Key }) => !Key?.startsWith('large/'));
  const longer = [
    edited(exampleWith('TrainingArguments'), 'max_steps=4', 'max_steps=8'),
    `${edited(exampleWith('orbax'), '200', '300')}assert state["weights"][0] == 300`,
    edited(exampleWith('TorchTrainer'), '"s3://work/ray/", 2', '"s3://work/ray/", 3'),
  ].map((code) => pythonCommand(code, tools));
  await runSteps(longer, tools, { ...env, HF_HUB_OFFLINE: '1' });
  const after = await list();
  expect(after).toEqual(expect.arrayContaining(before));
  for (const [run, steps] of Object.entries({ jax: [300, 200, 100, 0], trainer: [8, 6, 4, 2, 1], ray: [3, 2, 1, 0] })) {
    const { lines } = await runCommand(['checkpoint', 'ls', `s3://runs/${run}/`, '--dir', site.directory]);
    const intact = lines.filter(({ state }) => state === 'intact').map(({ step }) => step);
    expect(new Set(intact), run).toEqual(new Set(steps));
  }
  expect(after.map(({ Key }) => Key)).toContain('trainer/checkpoint-8/rng_state_1.pth');
}

describeClient('huggingface_hub', await installTools(), (tools) => {
  test('the examples of the guide work', { timeout: 900_000 }, async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-guide-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    await using upstream = await startTestS3Api();
    const place = { type: 'models', id: 'distilbert/distilgpt2', isPrivate: false } as const;
    await storeRepository(upstream.storage.store, place, await prepareFiles(folder, tools));
    const { endpoint: hubUpstream, token } = Uploader.of(upstream);
    const hubTokenFile = join(folder, 'token');
    await writeFile(hubTokenFile, token);
    await using sites = await startJoinedSites(['a', 'b'], { hubUpstream, hubTokenFile, hubTokenNamespaces: '*' });
    await sites.a.admin.createBucket({ bucket: 'models' }); // `npm start -- --sites 2` creates it

    const steps = examples.map(({ language, code }) => (language === 'sh' ? code : pythonCommand(code, tools)));
    const env = {
      ...environmentOf(sites.a, folder, tools),
      SITE_B: sites.b.server.endpoint,
      PYTHONPATH: await buildWheel(folder),
    };
    const printed = await runSteps(steps, tools, env);
    expect(printed).toContain('repository.json","etag"');
    expect(printed).toContain("The result is durable in ['a', 'b']");
    expect(printed).toContain('Falling back to s3://runs/large/step-1100/');
    expect(printed).toContain('\ns3://runs/old/step-1000/\n');
    await resumeTrainers(tools, sites.a, env);
    expect(printed).toContain("{'text': 'a good film'}");
    expect(printed).toMatch(/Loaded policy\/step-10\d\/model.safetensors/);

    const list = (site: TestSite, name: string) => runCommand(['hub', 'ls', name, '--dir', site.directory]);
    for (const name of [place.id, 'datasets/team/reviews', 'team/classifier@v1'])
      expect((await list(sites.b, name)).last, name).toMatchObject({ missingFiles: 0, durableIn: ['a', 'b'] });
  });
});
