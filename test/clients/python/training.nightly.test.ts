/**
 * Two ranks run the training loop of docs/ml-teams.md under a rule, in a bucket with two sites. Then the replica is
 * frozen, the job is killed, and the home is killed in the middle of a deletion. The job has a key for its run alone.
 */
import { spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { freePorts, kill } from '../../../tools/engines/child.ts';
import { awsEnvironment } from '../../api/s3/stock-clients/python-tool.ts';
import { describePython } from '../../features/hub/clients.ts';
import { installTorch } from '../../features/sites/checkpoints/job.ts';
import { S3Client } from '../../support/client.ts';
import { command, type LinkedSite, startLinkedSites } from '../../support/linked-sites.ts';
import { SlowLink } from '../../support/slow-link.ts';
import { exampleWith } from './guide.ts';
import { createTrainerKey } from './trainer-key.ts';
import { buildWheel } from './wheel.ts';

const run = 's3://runs/large/';
const graceMs = 5_000;
const patiently = { timeout: 180_000, interval: 100 };
/** These steps get empty files too, so that the deletion of the first takes long enough to be interrupted. */
const [largeSteps, extraFiles] = [[1300, 1400, 1500, 1600], 900];

type Site = LinkedSite & { readonly s3: S3Client; readonly python: string; readonly env: NodeJS.ProcessEnv };

function startPython({ python, env }: Site, args: readonly string[], variables: NodeJS.ProcessEnv = {}) {
  const child = spawn(python, ['-u', ...args], { env: { ...env, ...variables } });
  onTestFinished(() => kill(child));
  const [out, err]: [Buffer[], Buffer[]] = [[], []];
  child.stdout.on('data', (chunk: Buffer) => out.push(chunk));
  child.stderr.on('data', (chunk: Buffer) => err.push(chunk));
  return {
    ended: new Promise((resolve) => child.on('close', resolve)),
    kill: () => kill(child),
    /** Throws if the program has failed. */
    printed: () => {
      expect(child.exitCode ?? 0, err.join('')).toBe(0);
      return out.join('');
    },
  };
}

async function startRanks(site: Site, lastStep: number) {
  const args = ['-c', exampleWith('# train.py'), run, `${lastStep}`];
  const [port] = await freePorts(1);
  const group = { MASTER_ADDR: '127.0.0.1', MASTER_PORT: `${port}`, WORLD_SIZE: '2', GLOO_SOCKET_IFNAME: 'lo' };
  return ['0', '1'].map((rank) => startPython(site, args, { ...group, RANK: rank }));
}

async function train(site: Site, lastStep: number): Promise<string> {
  const ranks = await startRanks(site, lastStep);
  return (await Promise.all(ranks.map(({ ended, printed }) => ended.then(printed)))).join('');
}

/** Returns the steps that have a last file, and those that lack it. The test fails if a last file lacks a shard. */
async function stepsIn({ s3 }: Site): Promise<{ whole: number[]; partial: number[] }> {
  const keys = (await s3.list('runs')).map(({ key }) => key).filter((key) => !key.includes('/.copyset/'));
  const byStep = Map.groupBy(keys, (key) => Number(/step-(\d+)/.exec(key)?.[1]));
  const steps = [...byStep.keys()].sort((a, b) => a - b);
  const whole = steps.filter((step) => keys.includes(`large/step-${step}/.metadata`));
  for (const step of whole) {
    const shards = byStep.get(step)?.filter((key) => key.endsWith('.distcp'));
    expect.soft(shards?.length, `the shards of step ${step}`).toBe(largeSteps.includes(step) ? 2 + extraFiles : 2);
  }
  return { whole, partial: steps.filter((step) => !whole.includes(step)) };
}

async function saveTwelveSteps(home: Site, replica: Site): Promise<void> {
  const readers = [home, replica].map((site) => startPython(site, [join(import.meta.dirname, 'reader.py'), run]));
  for (const reader of readers) await expect.poll(reader.printed, patiently).toContain('0\n');
  expect(await train(home, 1200)).toContain("The result is durable in ['home', 'replica']");
  for (const site of [home, replica])
    await expect.poll(() => stepsIn(site), patiently).toEqual({ whole: [0, 500, 1000, 1100, 1200], partial: [] });
  for (const reader of readers) {
    await expect.poll(reader.printed).toContain('1200\n');
    await reader.kill();
    const loaded = reader.printed().match(/^[1-9]\d+$/gm) ?? [];
    console.log(JSON.stringify({ loads: loaded.length, differentSteps: new Set(loaded).size }));
  }
}

async function freezeReplica(home: Site, replica: Site): Promise<void> {
  for (let file = 0; file < extraFiles; file++)
    await Promise.all(
      largeSteps.map((step) => home.s3.put('runs', `large/step-${step}/extra-${file}.distcp`, Buffer.alloc(0))),
    );
  process.kill(replica.dev.ready.pid, 'SIGSTOP');
  try {
    const ranks = await startRanks(home, 1600);
    const all = { whole: [0, 500, 1000, 1100, 1200, 1300, 1400, 1500, 1600], partial: [] };
    const latest = async () => JSON.stringify(await command(home, 'checkpoint', 'latest', run));
    await expect.poll(latest, { ...patiently, interval: 500 }).toContain('step-1600/');
    for (const rank of ranks) expect(rank.printed()).toContain('Resumed after step 1200');
    await Promise.all(ranks.map((rank) => rank.kill()));
    // No condition shows that nothing happens, so the rule gets the time in which it would have deleted.
    await sleep(3 * graceMs);
    expect(await stepsIn(home)).toEqual(all);
  } finally {
    process.kill(replica.dev.ready.pid, 'SIGCONT');
  }
}

async function killHomeDuringDeletion(home: Site, replica: Site): Promise<void> {
  const lastFile = () => replica.s3.get('runs', 'large/step-1300/.metadata');
  await expect.poll(lastFile, patiently).toBeDefined();
  await expect.poll(lastFile, { ...patiently, interval: 2 }).toBeUndefined();
  await home.dev.end('SIGKILL');
  await command(replica, 'failover', '--from', 'home', '--force');
  expect(await stepsIn(replica)).toEqual({ whole: [0, 500, 1000, 1400, 1500, 1600], partial: [1300] });

  const printed = await train(replica, 1800);
  expect(printed).toContain('Resumed after step 1600');
  expect(printed).toContain('step-1800/ cannot reach 2 sites: site home has not returned');
  expect((await stepsIn(replica)).whole).toEqual([0, 500, 1000, 1400, 1500, 1600, 1700, 1800]);
}

await describePython('PyTorch', installTorch, ({ python }) => {
  test('the training loop of the guide always has a checkpoint to resume from', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-training-'));
    onTestFinished(() => rm(folder, { recursive: true, force: true }));
    const variables = { PYTHONPATH: await buildWheel(folder), OMP_NUM_THREADS: '1' };
    using link = new SlowLink({ bytesPerSecond: 10 * MiB, delayMs: 2 });
    await using sites = await startLinkedSites(folder, link, []);
    using clients = new DisposableStack();
    const key = await createTrainerKey(sites.home.dir, 'large');
    const connect = (site: LinkedSite): Site => {
      const target = { ...sites.home.dev.ready, endpoint: site.dev.ready.endpoint };
      return {
        ...site,
        python,
        s3: clients.use(new S3Client(target)),
        env: { ...awsEnvironment({ ...target, ...key }), ...variables },
      };
    };
    const [home, replica] = [connect(sites.home), connect(sites.replica)];
    await home.s3.createBucket('runs');
    await command(home, 'bucket', 'replicate', 'runs', '--sites', 'replica');
    const rule = ['--keep', '3', '--every', '500', '--grace', `${graceMs}ms`];
    await command(home, 'checkpoint', 'rule', 's3://runs/*/', ...rule, '--yes');

    await saveTwelveSteps(home, replica);
    await freezeReplica(home, replica);
    await killHomeDuringDeletion(home, replica);
  }, 600_000);
});
