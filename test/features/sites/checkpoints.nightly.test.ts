/**
 * A job of two ranks saves checkpoints with `torch.distributed.checkpoint`, and deletes each as soon as the next one is
 * saved. It is faster than the link to the replica, and the link is cut repeatedly in the middle of a transfer. Every
 * listing of the replica must show a whole checkpoint, and after each cut PyTorch must load it from there.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.ts';
import { MiB } from '../../../src/base/units.ts';
import type { PythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { S3Client } from '../../support/client.ts';
import { command, startLinkedSites } from '../../support/linked-sites.ts';
import { seedsToRun, traceTo } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { SlowLink } from '../../support/slow-link.ts';
import { installTorch, Job } from './checkpoints/job.ts';

const cuts = sized({ sample: 4, full: 30 });
const listingsPerSecond = sized({ sample: 20, full: 100 });
const checkpointBytes = 6 * MiB;
const files = ['.metadata', '__0_0.distcp', '__1_0.distcp'];
/** The job waits while the replica is this many checkpoints behind, so that the test comes to an end. */
const maxLead = 3;
const patiently = { timeout: 180_000, interval: 20 };
/** The home collects the blocks of a deleted checkpoint at once, unless replication protects them. */
const flags = ['--block-bytes', '1MiB', '--collect-period', '250ms', '--keep-deleted', '0ms'];

/** Returns the latest step whose `.metadata` is listed, and checks that its other files are there. */
async function latestStep(client: S3Client): Promise<number> {
  const keys = (await client.list('runs')).map(({ key }) => key);
  const step = Math.max(0, ...keys.map((key) => Number(/^step-(\d+)\/\.metadata$/.exec(key)?.[1] ?? 0)));
  expect(keys).toEqual(expect.arrayContaining(files.map((file) => `step-${step}/${file}`)));
  return step;
}

/**
 * Loads the latest checkpoint, and returns its step. Changes that crossed the link before a cut may still replace it.
 */
async function loadLatest(loader: Job, replica: S3Client): Promise<number> {
  for (;;) {
    const step = await latestStep(replica);
    const error = await loader.run('load', step);
    if (error === undefined) return step;
    expect(await latestStep(replica), error).toBeGreaterThan(step);
  }
}

async function surviveCuts(torch: PythonTool, folder: string): Promise<void> {
  const random = seededRandom(seedsToRun(1, 1)[0] ?? 0);
  using link = new SlowLink({ bytesPerSecond: 3 * MiB, delayMs: 50 });
  await using sites = await startLinkedSites(folder, link, flags);
  const homeTarget = sites.home.dev.ready;
  const replicaTarget = { ...homeTarget, endpoint: sites.replica.dev.ready.endpoint };
  using home = new S3Client(homeTarget);
  using replica = new S3Client(replicaTarget);
  await using job = new Job(torch, homeTarget, { ranks: 2, meetingFile: join(folder, 'job') });
  await using loader = new Job(torch, replicaTarget, { ranks: 1, meetingFile: join(folder, 'loader') });
  await home.createBucket('runs');
  await command(sites.home, 'bucket', 'replicate', 'runs', '--sites', 'replica');
  expect(await job.run('save', 1)).toBeUndefined();
  await expect.poll(() => replica.get('runs', 'step-1/.metadata'), patiently).toBeDefined();
  const status = async (key: string) => (await home.get('runs', key))?.headers['x-amz-replication-status'];
  await expect.poll(() => status('step-1/.metadata'), patiently).toBe('COMPLETED');

  const progress = { saved: 1, replicated: 1, listings: 0, isCutting: true };
  const loaded = new Set<number>();
  const train = async () => {
    for (; progress.isCutting; await wait(20)) {
      if (progress.saved < progress.replicated + maxLead)
        expect(await job.run('save', ++progress.saved)).toBeUndefined();
    }
  };
  const watch = async () => {
    for (; progress.isCutting; await wait(1_000 / listingsPerSecond), progress.listings++) {
      const step = await latestStep(replica);
      expect(step).toBeGreaterThanOrEqual(progress.replicated);
      progress.replicated = step;
    }
  };
  const cutRepeatedly = async () => {
    for (let cut = 1; cut <= cuts; cut++) {
      const goal = link.arrived.far + (0.1 + 1.4 * random.float()) * checkpointBytes;
      await expect.poll(() => link.arrived.far, patiently).toBeGreaterThan(goal);
      // The replica needs half a minute to notice a silent cut, so there are only a few.
      link.cut(cut % 10 === 3 ? 'silent' : 'reset');
      const step = await loadLatest(loader, replica);
      traceTo()?.(`${new Date().toISOString()} cut ${cut}: step ${step} loads, and the job is at ${progress.saved}`);
      loaded.add(step);
      link.heal();
    }
  };
  const end = () => Object.assign(progress, { isCutting: false });
  await Promise.all([train(), watch(), cutRepeatedly()].map((work) => work.finally(end)));

  await expect.poll(() => replica.list('runs'), patiently).toEqual(await home.list('runs'));
  expect(await loadLatest(loader, replica)).toBe(progress.saved);
  const sentShare = link.arrived.far / (progress.saved * checkpointBytes);
  console.log(JSON.stringify({ cuts, ...progress, differentStepsLoaded: loaded.size, sentShare }));
  expect(loaded.size).toBeGreaterThan(Math.ceil(cuts / 6));
  // A cut loses the blocks that are in flight, and a whole checkpoint of this size can be in flight at once.
  expect(link.arrived.far, 'a cut repeats at most one checkpoint').toBeLessThan(
    (progress.saved + cuts) * checkpointBytes,
  );
}

const name = `a replica always has a checkpoint that loads, although its link is cut ${cuts} times`;
const torch = await installTorch();

if ('missing' in torch) test.skip(`${name}, skipped: ${torch.missing}`, () => undefined);
else {
  test(name, async ({ onTestFinished }) => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-checkpoints-'));
    onTestFinished(() => rm(folder, { recursive: true, force: true }));
    await surviveCuts(torch, folder);
  });
}
