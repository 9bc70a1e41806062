/**
 * Runs the examples of docs/ml-teams.md in one shell, against two sites. A third store stands in for huggingface.co.
 * The Python examples need PyTorch and other large libraries.
 */

import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { shellWord } from '../../../src/base/shell-word.ts';
import { awsEnvironment, type PythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, type Missing, output } from '../../api/s3/stock-clients/support/presence.ts';
import { buildWheel } from '../../clients/python/wheel.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { startTestS3Api } from '../../support/s3-api.ts';
import { datasetsClient, hubClient, hubEnvironment, trainersClient } from './clients.ts';
import { storeRepository } from './stored-repository.ts';
import { Uploader } from './uploader.ts';

const root = join(import.meta.dirname, '../../..');
const guide = await readFile(join(root, 'docs/ml-teams.md'), 'utf8');
const examples = [...guide.matchAll(/^```(\w+)\n(.*?)^```$/gms)].map(([, language, code = '']) => ({ language, code }));

type Tools = { readonly hf: PythonTool; readonly transformers: PythonTool; readonly datasets: PythonTool };

async function installTools(): Promise<Tools | Missing> {
  const tools = { hf: await hubClient(), transformers: await trainersClient(), datasets: await datasetsClient() };
  return Object.values(tools).find((tool) => 'missing' in tool) ?? (tools as Tools);
}

function scriptOf({ transformers, datasets }: Tools): string {
  const steps = examples.map(({ language, code }) => {
    if (language === 'sh') return code;
    if (code.startsWith('# train.py')) return `printf %s ${shellWord(code)} > train.py`;
    const tool = code.includes('from datasets') ? datasets : transformers;
    return `${tool.python} -c ${shellWord(code)}`;
  });
  const torchrun = `${transformers.python} -m torch.distributed.run`;
  return [
    `torchrun() { ${torchrun} "$@"; }`,
    `copyset() { node ${shellWord(join(root, 'src/cli/main.ts'))} "$@"; }`,
    ...steps,
  ].join('\n');
}

const saveSmallModel = `
import sys, transformers
config = transformers.GPT2Config(n_layer=2, n_embd=256, n_head=2, vocab_size=1000, bos_token_id=0, eos_token_id=0)
transformers.GPT2LMHeadModel(config).save_pretrained(sys.argv[1])`;

/** Writes the files that the guide expects, and returns those of the model. */
async function prepareFiles(folder: string, { transformers }: Tools): Promise<Record<string, Buffer>> {
  const model = ['config.json', 'model.safetensors'];
  for (const name of [...model.map((each) => `classifier/${each}`), 'reviews/train.jsonl']) {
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
    PATH: [dirname(process.execPath), dirname(hf.python), process.env.PATH].join(':'),
    COPYSET_DIR: directory,
    // Python would import the cache's folder `datasets` if it were in the working directory.
    HF_HOME: join(home, 'cache'),
    GLOO_SOCKET_IFNAME: 'lo',
    HF_UPDATE_DOWNLOAD_COUNTS: '0',
  };
}

/** Runs the examples of Lightning and the Trainer for more steps. They must not write their first steps again. */
async function resumeTrainers({ python }: PythonTool, site: TestSite, env: NodeJS.ProcessEnv): Promise<void> {
  const list = async () => (await site.client().listObjectsV2({ Bucket: 'runs' })).Contents ?? [];
  const before = await list();
  for (const { code } of examples.filter((example) => example.code.includes('max_steps='))) {
    const longer = code.replace(/max_steps=(\d+)/, 'max_steps=2 * $1');
    await output('sh', ['-c', 'cd && exec "$0" -c "$1"', python, longer], { ...env, HF_HUB_OFFLINE: '1' });
  }
  const after = await list();
  expect(after).toEqual(expect.arrayContaining(before));
  expect(after.filter(({ Key }) => Key?.startsWith('lightning/'))).toHaveLength(4);
  expect(after.map(({ Key }) => Key)).toContain('trainer/checkpoint-8/_SUCCESS');
}

describeClient('huggingface_hub', await installTools(), (tools) => {
  test('the examples of the guide work', { timeout: 600_000 }, async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-guide-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    await using upstream = await startTestS3Api();
    const place = { type: 'models', id: 'distilbert/distilgpt2', isPrivate: false } as const;
    await storeRepository(upstream.storage.store, place, await prepareFiles(folder, tools));
    const { endpoint: hubUpstream, token } = Uploader.of(upstream);
    const hubTokenFile = join(folder, 'token');
    await writeFile(hubTokenFile, token);
    await using sites = await startJoinedSites(['a', 'b'], { hubUpstream, hubTokenFile });
    await sites.a.admin.createBucket({ bucket: 'models' }); // `npm start -- --sites 2` creates it

    const script = `cd ${shellWord(folder)}\nexport SITE_B=${sites.b.server.endpoint}\n${scriptOf(tools)}`;
    const env = {
      ...environmentOf(sites.a, folder, tools),
      PYTHONPATH: await buildWheel(folder),
    };
    const printed = await output('bash', ['-euxc', script], env);
    expect(printed).toContain('repository.json","etag"');
    expect(printed).toContain("The result is durable in ['a', 'b']");
    await resumeTrainers(tools.transformers, sites.a, env);
    expect(printed).toContain("{'text': 'a good film'}");
    expect(printed).toMatch(/Loaded policy\/step-10\d\/model.safetensors/);

    const list = (site: TestSite, name: string) => runCommand(['hub', 'ls', name, '--dir', site.directory]);
    for (const name of [place.id, 'datasets/team/reviews', 'team/classifier@v1'])
      expect((await list(sites.b, name)).last, name).toMatchObject({ missingFiles: 0, durableIn: ['a', 'b'] });
  });
});
