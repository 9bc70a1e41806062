/**
 * Sites are destroyed and cut off while a training job saves a checkpoint, and nobody runs a command. Meanwhile, other
 * clients change buckets, keys and quotas, and read through both sites. After each round, the test prints the longest
 * pauses and every error that a client has seen. `COPYSET_TRACE=1` prints each step.
 *
 * @module-tag alone
 */
import { readFile } from 'node:fs/promises';
import { expect, onTestFinished, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.ts';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { type PythonTool, pythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, findProgram, type Missing } from '../../api/s3/stock-clients/support/presence.ts';
import { whyNoNetwork } from '../../store/cluster/machines/network.ts';
import { patiently } from '../../store/cluster/machines/site.ts';
import { S3Client } from '../../support/client.ts';
import { type Site, watchingLogs } from '../../support/machine-sites.ts';
import { seedsToRun, trace } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { installTorch } from './checkpoints/job.ts';
import { checkingHistories, type Fault, survive, untilProtected } from './night/faults.ts';
import { MixedClients } from './night/mixed-clients.ts';
import { type Places, startPlaces } from './night/places.ts';
import { lastStep, type Program, startJob, startWriters } from './night/programs.ts';
import { bucket } from './night/subjects.ts';

/** Each round has its own job. A second fault begins as soon as the pair is protected again. */
const rounds: readonly (readonly Fault[])[] = [
  [{ kind: 'kill', of: 'active site' }],
  [{ kind: 'partition', of: 'active site' }],
  [
    { kind: 'cut link', of: 'active site' },
    { kind: 'power cut', of: 'standby' },
  ],
  [
    { kind: 'power cut', of: 'active site' },
    { kind: 'kill', of: 'active site' },
  ],
];
type Tools = Record<'torch' | 'boto3', PythonTool>;

async function findTools(): Promise<Tools | Missing> {
  const missing = whyNoNetwork() ?? whyNoEtcd() ?? installIfPossible('haproxy', 'haproxy');
  if (missing !== undefined) return { missing, cannotHave: true };
  const [compiler, torch, boto3] = [findProgram('cc'), await installTorch(), await pythonTool('boto3')];
  if ('missing' in compiler) return compiler;
  if ('missing' in torch) return torch;
  return 'missing' in boto3 ? boto3 : { torch, boto3 };
}

/** Resolves while the job uploads a checkpoint in parts, after it has saved at least two. */
async function untilJobUploads(home: S3Client, job: Program): Promise<void> {
  const uploads = async () => String((await home.ask({ method: 'GET', target: `/${bucket}?uploads=` })).body);
  const isDue = async () => job.hasEnded || /step-[3-6]00/.test(await uploads());
  await expect.poll(isDue, { ...patiently, interval: 100 }).toBe(true);
  expect(job.hasEnded, job.err).toBe(false);
}

function printReport(
  faults: readonly Fault[],
  { job, writers }: Record<'job' | 'writers', Program>,
  mixed: MixedClients,
): void {
  const count = (texts: readonly (string | undefined)[]) =>
    Object.fromEntries([...Map.groupBy(texts.filter(Boolean), String)].map(([text, all]) => [text, all.length]));
  const failedAttempts = ({ reports }: Program) => count(reports.map(({ failedAttempt }) => failedAttempt));
  const report = {
    faults: faults.map(({ kind, of }) => `${kind} of the ${of}`),
    longestPauseMs: Math.max(...writers.reports.map(({ durationMs = 0 }) => durationMs)),
    outcomes: count(writers.reports.map(({ outcome }) => outcome)),
    failedAttemptsOfWriters: failedAttempts(writers),
    failedAttemptsOfJob: failedAttempts(job),
    mixedClients: mixed.takeReport(),
  };
  console.log(JSON.stringify(report, undefined, 2));
}

async function expectAllWrites(survivor: S3Client, { reports }: Program): Promise<void> {
  const errors = reports.filter(({ outcome = 'refused' }) => outcome !== 'refused' && outcome !== 'acknowledged');
  expect.soft(errors, 'the errors that boto3 has raised').toEqual([]);
  const acknowledged = reports.filter(({ outcome }) => outcome === 'acknowledged');
  for (const [key = '', writes] of Map.groupBy(acknowledged, (write) => write.key)) {
    expect.soft(writes, `the winners of ${key}`).toHaveLength(1);
    expect.soft((await survivor.get(bucket, key))?.body.toString().trim(), key).toBe(writes[0]?.body);
  }
}

/** Every checkpoint must have its last file, and shards that are as large as those of the first. */
async function expectAllCheckpoints(survivor: S3Client, run: string): Promise<void> {
  const shardBytes = (step: number) =>
    Promise.all([0, 1].map(async (rank) => (await read(step, `__${rank}_0.distcp`))?.body.length));
  const read = (step: number, file: string) => survivor.get(bucket, `${run}/step-${step}/${file}`);
  const first = await shardBytes(100);
  for (let step = 100; step <= lastStep; step += 100) {
    expect(await read(step, '.metadata'), `the last file of step ${step}`).toBeDefined();
    expect(await shardBytes(step), `the shards of step ${step}`).toEqual(first);
  }
}

type Night = { readonly places: Places; readonly tools: Tools; readonly mixed: MixedClients; readonly ca: string };

async function surviveRound({ places, tools, mixed, ca }: Night, faults: readonly Fault[], round: number) {
  const connect = ({ nodes: [{ target }] }: Site) =>
    new S3Client({ ...target, endpoint: target.endpoint.replace('http:', 'https:'), ca });
  const [active] = await untilProtected(places);
  using atActive = connect(active);
  trace('the programs start');
  const run = `large-${round}`;
  const job = await startJob(places, tools.torch, { active, name: run });
  const writers = await startWriters(places, tools.boto3, { active, name: `writers-${round}` });
  const finish = async (successor: Site) => {
    using atSuccessor = connect(successor);
    const exitCode = await job.ended;
    writers.closeInput();
    await writers.ended;
    trace('the programs have ended');
    await expectAllWrites(atSuccessor, writers);
    expect(exitCode, job.err).toBe(0);
    await expectAllCheckpoints(atSuccessor, run);
  };
  try {
    await expect.poll(() => writers.reports, patiently).toContainEqual({ isUploadOpen: true });
    await untilJobUploads(atActive, job);
    for (const fault of faults) await survive(places, fault, mixed, fault === faults.at(-1) ? finish : undefined);
  } finally {
    printReport(faults, { job, writers }, mixed);
  }
}

describeClient('the night', await findTools(), (tools) => {
  test('the job and the writers survive, and all histories are linearizable', { timeout: 900_000 }, async () => {
    const [seed = 0] = seedsToRun(1, 1);
    await using stack = new AsyncDisposableStack();
    // Six nodes with their databases and the job need more than two cores.
    const places = await startPlaces(stack, sized({ sample: 1, full: 3 }) > 1 ? 3 : 1);
    onTestFinished(() => trace(`HAProxy has printed:\n${places.clients.log}`));
    const ca = await readFile(places.certificate, 'utf8');
    const mixed = new MixedClients({ sites: places.sites, random: seededRandom(seed), maxPauseMs: 800, ca });
    const night = async () => {
      for (const [round, faults] of rounds.entries()) await surviveRound({ places, tools, mixed, ca }, faults, round);
    };
    await watchingLogs(places.sites, { seed }, () => checkingHistories(mixed, night));
  });
});
