/**
 * Kills the training programs of docs/ml-teams.md again and again, with the guide's rule and key. A proxy sees which
 * commits have succeeded. Each restart must read only the newest of them, and begin with the weights of that step.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { pick, type Random, seededRandom } from '../../../../src/base/random.ts';
import { awsEnvironment } from '../../../api/s3/stock-clients/python-tool.ts';
import { describePython, trainersClient } from '../../../features/hub/clients.ts';
import { seedsToRun, trace } from '../../../support/seeds.ts';
import { sized } from '../../../support/size.ts';
import { edited, exampleWith } from '../guide.ts';
import { type GuideStore, startGuideStore } from '../guide-store.ts';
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
  /** After the first commit, jobs are killed just before these requests, which chance could miss. */
  readonly firstKills: readonly RegExp[];
  readonly signals?: readonly NodeJS.Signals[];
};

/** The signal follows the `count`th request that matches. Without `delayMs`, that request never reaches the store. */
type Kill = { readonly at: RegExp; readonly count: number; readonly signal: NodeJS.Signals; readonly delayMs?: number };

/** The requests that put DCP's last file or Lightning's only file in place. */
const finishesSave = /^PUT \S+\.(metadata|ckpt)$|^POST \S+\.ckpt\?uploadId=/;
const commits = /^POST \S+copyset-commit/;
const writes = /^(PUT|POST|DELETE)/;
const ballast = 'torch.rand(2_700_000)';

function dcp(code: string) {
  const jobUntil = (lastStep: number) => ({ code, args: ['s3://runs/large/', `${lastStep}`], ranks: 2 });
  return { run: 'large', stepsPerSave: 100, jobUntil };
}

function lightning(code: string, options = '', ranks = 1) {
  const jobUntil = (lastStep: number) => ({
    code: edited(code, 'max_steps=20', `${options}max_steps=${lastStep}`),
    args: [],
    ranks,
  });
  return { run: 'lightning', stepsPerSave: 10, jobUntil };
}

const [dcpCode, lightningCode] = [exampleWith('# train.py'), exampleWith('BoringModel')];
const enlargeModel = `import torch\nBoringModel.on_save_checkpoint = lambda _, state: state.update(ballast=${ballast})`;

const programs: readonly Program[] = [
  {
    name: 'DCP',
    ...dcp(dcpCode),
    writesPerSave: 6,
    // DCP renames .metadata.tmp by a copy and a delete.
    firstKills: [/^PUT .*\.metadata\.tmp$/, finishesSave, /^DELETE|\?delete/, /^GET .*distcp/],
  },
  {
    name: 'DCP with multipart uploads',
    ...dcp(edited(dcpCode, '"step": step}', `"step": step, "ballast": ${ballast}}`)),
    writesPerSave: 9,
    firstKills: [/partNumber=2/, /^POST .*uploadId/],
  },
  { name: 'Lightning', ...lightning(lightningCode), writesPerSave: 2, firstKills: [finishesSave] },
  {
    name: 'Lightning with two processes',
    ...lightning(lightningCode, 'devices=2, strategy="ddp", ', 2),
    writesPerSave: 2,
    firstKills: [],
    // Lightning 2.6 broadcasts in its handler of SIGTERM, which hangs while another rank waits for the end of a save.
    signals: ['SIGKILL'],
  },
  {
    // In such a job, several batches share a step. Every second save also ends an epoch.
    name: 'Lightning with parts and accumulation',
    ...lightning(
      edited(lightningCode, '\nrun = ', `\n${enlargeModel}\nrun = `),
      'accumulate_grad_batches=2, limit_train_batches=40, ',
    ),
    writesPerSave: 6,
    firstKills: [/partNumber=2/, finishesSave],
  },
];

/** Most kills fall into one of the job's first three saves or commits, and the others into its start. */
function randomKill(random: Random, { writesPerSave, signals = ['SIGKILL', 'SIGTERM'] }: Program): Kill {
  const inSave = { at: writes, count: 1 + random.integer(3 * writesPerSave) };
  const atCommit = { at: commits, count: 1 + random.integer(3) };
  const atStart = { at: /^/, count: 1 + random.integer(6) };
  const moment = pick(random, [inSave, inSave, inSave, inSave, inSave, atCommit, atCommit, atStart]);
  const signal = pick(random, signals);
  // Lightning handles SIGTERM by finishing its save, so its request must pass.
  return {
    ...moment,
    signal,
    ...((signal === 'SIGTERM' || random.integer(2) === 0) && { delayMs: random.integer(20) }),
  };
}

async function runJob(launcher: Launcher, store: GuideStore, job: Job, kill: Kill | undefined) {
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
    committedSteps: stepsOf(commits),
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

  test.for(programs)('$name resumes from its newest commit', { timeout: 600_000 }, async (program) => {
    const store = await startGuideStore(program.run);
    const run = `s3://runs/${program.run}/`;
    const random = seededRandom(seed);
    let committed: { step: number; weights?: number | undefined } | undefined;
    /** Returns whether the job has ended between a save and its commit. */
    const restart = async (saves: number, kill?: Kill) => {
      const start = committed?.step ?? 0;
      const job = program.jobUntil(start + saves * program.stepsPerSave);
      const { weights, log, ...seen } = await runJob(launcher, store, job, kill);
      const { readSteps, savedSteps, committedSteps, killedAt, hasSucceeded } = seen;
      trace(JSON.stringify({ ...seen, signal: kill?.signal }));
      expect(kill === undefined ? hasSucceeded : killedAt !== undefined, log).toBe(true);
      if (weights.length > 0 || readSteps.length > 0 || hasSucceeded)
        expect(readSteps, log).toEqual(committed === undefined ? [] : [start]);
      if (weights.length > 0 && committed?.weights !== undefined) expect(weights[0], log).toBe(committed.weights);
      if (committed !== undefined)
        expect(savedSteps, 'the step to resume from is never rewritten').not.toContain(start);
      const step = committedSteps.at(-1);
      if (step !== undefined) committed = { step, weights: weights[step - start] };
      return savedSteps.some((saved) => !committedSteps.includes(saved));
    };

    // Only a crash before the first commit needs a person.
    await restart(20, { at: commits, count: 1, signal: 'SIGKILL' });
    expect((await runJob(launcher, store, program.jobUntil(1), undefined)).log).toContain('CannotResume');
    await store.command('rm', '-r', run, '--yes');
    expect(await restart(20, { at: commits, count: 2, signal: 'SIGKILL' })).toBe(true);
    expect(committed?.step).toBe(0);

    for (const at of program.firstKills) await restart(20, { at, count: 1, signal: 'SIGKILL' });
    let betweenSaveAndCommit = 0;
    for (let round = 0; round < randomKills; round++)
      if (await restart(20, randomKill(random, program))) betweenSaveAndCommit++;
    await restart(1);
    // A job can also be killed after its final commit.
    await restart(0);
    console.log(JSON.stringify({ program: program.name, randomKills, betweenSaveAndCommit, step: committed?.step }));

    // No kill has spoiled a committed checkpoint.
    const lines = (await store.command('checkpoint', 'ls', run, '--json')).trim().split('\n');
    const states = lines.flatMap((line) => (JSON.parse(line) as { state?: string }).state ?? []);
    expect(states).toEqual(Array((committed?.step ?? 0) / program.stepsPerSave + 1).fill('intact'));
  });

  test('Lightning ignores a denied save, but the object of an earlier attempt is not committed for it', async () => {
    const denial = '{ "Effect": "Deny", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::runs/*=10.ckpt" },';
    const store = await startGuideStore('lightning', (policy) => edited(policy, '[\n', `[${denial}`));
    const { jobUntil } = lightning(lightningCode);
    await runJob(launcher, store, jobUntil(5), undefined);
    await store.site.client().putObject({ Bucket: 'runs', Key: 'lightning/step=10.ckpt', Body: 'earlier' });
    const result = await runJob(launcher, store, jobUntil(20), undefined);
    expect(result).toMatchObject({ hasSucceeded: false, readSteps: [5], committedSteps: [] });
    expect(result.log).toContain('Refused');
  }, 120_000);

  test('a job of Lightning that does not resume stops in all processes, and overwrites nothing', async () => {
    const store = await startGuideStore('lightning');
    await runJob(launcher, store, lightning(lightningCode).jobUntil(10), undefined);
    const forgetful = lightning(edited(lightningCode, 'copyset.latest(run)', 'None'), 'devices=2, strategy="ddp", ', 2);
    const result = await runJob(launcher, store, forgetful.jobUntil(20), undefined);
    expect(result).toMatchObject({ hasSucceeded: false, savedSteps: [] });
    expect(result.log.match(/step 0 would turn the run back/g)).toHaveLength(2);
  }, 120_000);
});
