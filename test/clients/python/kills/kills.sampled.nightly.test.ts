/**
 * Kills the training programs of docs/ml-teams.md again and again, with the guide's rules and key. A proxy sees which
 * saves have finished. Each restart must read only the newest of them, and begin with the weights of that step.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { pick, type Random, seededRandom } from '../../../../src/base/random.ts';
import { awsEnvironment } from '../../../api/s3/stock-clients/python-tool.ts';
import { describePython, trainersClient } from '../../../features/hub/clients.ts';
import { TestSite } from '../../../support/joined-sites.ts';
import { runHere } from '../../../support/run-command.ts';
import { seedsToRun, trace } from '../../../support/seeds.ts';
import { sized } from '../../../support/size.ts';
import { edited, examples, exampleWith } from '../guide.ts';
import { buildWheel } from '../wheel.ts';
import { type Job, Launcher } from './launcher.ts';
import { startWitness } from './witness.ts';

const randomKills = sized({ sample: 2, full: 20 });
const [seed = 1] = seedsToRun(1, 1);

type Program = {
  readonly name: string;
  readonly run: string;
  readonly stepsPerSave: number;
  readonly writesPerSave: number;
  readonly jobUntil: (lastStep: number) => Job;
  /** The first jobs are killed just before these requests, which chance could miss. */
  readonly firstKills: readonly RegExp[];
};

/** The signal follows the `count`th request that matches. Without `delayMs`, that request never reaches the store. */
type Kill = { readonly at: RegExp; readonly count: number; readonly signal: NodeJS.Signals; readonly delayMs?: number };

/** The requests that put DCP's last file or Lightning's only file in place. */
const finishesSave = /^PUT \S+\.(metadata|ckpt)$|^POST \S+\.ckpt\?uploadId=/;
const ballast = 'torch.rand(2_700_000)';

function dcp(code: string) {
  const jobUntil = (lastStep: number) => ({ code, args: ['s3://runs/large/', `${lastStep}`], ranks: 2 });
  return { run: 'large', stepsPerSave: 100, jobUntil };
}

function lightning(code: string, options = '') {
  const jobUntil = (lastStep: number) => ({
    code: edited(code, 'max_steps=20', `${options}max_steps=${lastStep}`),
    args: [],
    ranks: 1,
  });
  return { run: 'lightning', stepsPerSave: 10, jobUntil };
}

const [dcpCode, lightningCode] = [exampleWith('# train.py'), exampleWith('BoringModel')];
const enlargeModel = `import torch\nBoringModel.on_save_checkpoint = lambda _, state: state.update(ballast=${ballast})`;

const programs: readonly Program[] = [
  {
    name: 'DCP',
    ...dcp(dcpCode),
    writesPerSave: 5,
    // DCP renames .metadata.tmp by a copy and a delete.
    firstKills: [/^PUT .*\.metadata\.tmp$/, finishesSave, /^DELETE|\?delete/, /^GET .*distcp/],
  },
  {
    name: 'DCP with multipart uploads',
    ...dcp(edited(dcpCode, '"step": step}', `"step": step, "ballast": ${ballast}}`)),
    writesPerSave: 8,
    firstKills: [/partNumber=2/, /^POST .*step-200.*uploadId/],
  },
  { name: 'Lightning', ...lightning(lightningCode), writesPerSave: 1, firstKills: [finishesSave] },
  {
    // Such a job saves the step again from which it has resumed. Here, every second save also ends an epoch.
    name: 'Lightning with parts and accumulation',
    ...lightning(
      edited(lightningCode, '\nrun = ', `\n${enlargeModel}\nrun = `),
      'accumulate_grad_batches=2, limit_train_batches=40, ',
    ),
    writesPerSave: 5,
    firstKills: [
      finishesSave,
      /step=20.*partNumber=2/,
      /^POST .*step=30.*uploadId/,
      /step=20.*partNumber=2/,
      /^POST .*step=30/,
    ],
  },
];

/** Most kills fall into one of the job's first three saves, and the others into its start. */
function randomKill(random: Random, { writesPerSave }: Program): Kill {
  const moment =
    random.integer(8) === 0
      ? { at: /^/, count: 1 + random.integer(6) }
      : { at: /^(PUT|POST|DELETE)/, count: 1 + random.integer(3 * writesPerSave) };
  const signal = pick(random, ['SIGKILL', 'SIGTERM'] as const);
  // Lightning handles SIGTERM by finishing its save, so its request must pass.
  return {
    ...moment,
    signal,
    ...((signal === 'SIGTERM' || random.integer(2) === 0) && { delayMs: random.integer(20) }),
  };
}

/** Starts a store with the guide's rules, and with its key for this run. */
async function startStore(run: string, editPolicy = (policy: string) => policy) {
  const site = await TestSite.start('a');
  onTestFinished(() => site[Symbol.asyncDispose]());
  const command = async (...args: string[]) => {
    const { code, out, err } = await runHere(...args, '--dir', site.directory);
    expect(code, err).toBe(0);
    return out;
  };
  await site.admin.createBucket({ bucket: 'runs' });
  for (const rule of examples.flatMap(({ code }) => code.match(/(?<=^copyset )checkpoint rule .*/gm) ?? []))
    await command(...rule.replaceAll("'", '').split(' '));
  const policy = join(site.directory, '../trainer.json');
  await writeFile(policy, /^\{.*^\}/ms.exec(editPolicy(exampleWith('trainer.json')))?.[0] ?? '');
  const key = JSON.parse(await command('key', 'create', run, '--policy', policy)) as typeof site.server.credentials;
  return { endpoint: site.server.endpoint, key, command };
}

type Store = Awaited<ReturnType<typeof startStore>>;

async function runJob(launcher: Launcher, store: Store, job: Job, kill: Kill | undefined) {
  let matches = 0;
  let killedAt: string | undefined;
  const witness = await startWitness(store.endpoint, (asked) => {
    if (!kill?.at.test(asked) || ++matches !== kill.count) return true;
    setTimeout(() => {
      killedAt = asked;
      launcher.signal(kill.signal);
    }, kill.delayMs);
    return kill.delayMs !== undefined;
  });
  const result = await launcher.run(job, awsEnvironment({ ...store.key, endpoint: witness.endpoint }));
  const succeeded = await witness.stop();
  const stepsOf = (pattern: RegExp) => [
    ...new Set(succeeded.filter((asked) => pattern.test(asked)).map((asked) => Number(/step.(\d+)/.exec(asked)?.[1]))),
  ];
  return {
    ...result,
    killedAt,
    readSteps: stepsOf(/^GET [^?]+\.(metadata|distcp|ckpt)/),
    savedSteps: stepsOf(finishesSave),
  };
}

await describePython('PyTorch and Lightning', trainersClient, (tool) => {
  let launcher: Launcher;
  beforeAll(async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-kills-'));
    launcher = new Launcher(tool, { folder, wheel: await buildWheel(folder) });
    return async () => {
      await launcher.stop();
      await rm(folder, { recursive: true });
    };
  }, 60_000);

  test.for(programs)('$name resumes from its newest finished save', { timeout: 600_000 }, async (program) => {
    const store = await startStore(program.run);
    const random = seededRandom(seed);
    let finished: { step: number; weights?: number | undefined } = { step: 0 };
    const restart = async (saves: number, kill?: Kill) => {
      const job = program.jobUntil(finished.step + saves * program.stepsPerSave);
      const { weights, readSteps, savedSteps, killedAt, hasSucceeded, log } = await runJob(launcher, store, job, kill);
      trace(JSON.stringify({ readSteps, savedSteps, signal: kill?.signal, killedAt }));
      expect(kill === undefined ? hasSucceeded : killedAt !== undefined, log).toBe(true);
      if (weights.length > 0 || readSteps.length > 0 || hasSucceeded)
        expect(readSteps, log).toEqual(finished.step === 0 ? [] : [finished.step]);
      if (weights.length > 0 && finished.step > 0) expect(weights[0], log).toBe(finished.weights);
      const step = Math.max(...savedSteps);
      if (step > finished.step) finished = { step, weights: weights[step - finished.step] };
    };

    for (const at of program.firstKills) await restart(20, { at, count: 1, signal: 'SIGKILL' });
    for (let round = 0; round < randomKills; round++) await restart(20, randomKill(random, program));
    await restart(1);
    // A job can also be killed after its final save.
    await restart(0);

    // What the killed jobs have left behind must not keep the rule from deleting.
    const listed = await store.command('checkpoint', 'ls', `s3://runs/${program.run}/`);
    expect(listed).not.toMatch(/incomplete|changed|conflict|not-superseded/);
    expect(listed.trim().split('\n')).toHaveLength(finished.step / program.stepsPerSave);
  });

  test('Lightning ignores saves that are denied, so only the final wait notices them', {
    timeout: 60_000,
  }, async () => {
    const store = await startStore('lightning', (policy) => edited(policy, 's3:*', 's3:GetObject'));
    const job = lightning(edited(lightningCode, 'best_model_path', 'best_model_path, timeout=0')).jobUntil(20);
    const result = await runJob(launcher, store, job, undefined);
    expect(result).toMatchObject({ hasSucceeded: false, savedSteps: [] });
    expect(result.weights).toHaveLength(21);
  });
});
