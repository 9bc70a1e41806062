/**
 * A site is destroyed while a training job saves a checkpoint, and nobody runs a command. Each test prints the longest
 * pause of a client, and every attempt that has failed. `COPYSET_TRACE=1` prints each step.
 */
import { readFile } from 'node:fs/promises';
import { expect, onTestFinished, test } from 'vitest';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { type PythonTool, pythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, findProgram, type Missing } from '../../api/s3/stock-clients/support/presence.ts';
import type { Machine } from '../../store/cluster/machines/machine.ts';
import { whyNoNetwork } from '../../store/cluster/machines/network.ts';
import { patiently } from '../../store/cluster/machines/site.ts';
import { S3Client } from '../../support/client.ts';
import { machinesOf, type Site, watchingLogs } from '../../support/machine-sites.ts';
import { trace } from '../../support/seeds.ts';
import { installTorch } from './checkpoints/job.ts';
import { bucket, type Places, startPlaces } from './night/places.ts';
import { lastStep, type Program, startJob, startWriters } from './night/programs.ts';

const nights = [
  { role: 'home', fault: 'kill' },
  { role: 'standby', fault: 'power cut' },
  { role: 'home', fault: 'power cut' },
  { role: 'home', fault: 'partition' },
] as const;
type Night = (typeof nights)[number];
type Tools = Record<'torch' | 'boto3', PythonTool>;

async function findTools(): Promise<Tools | Missing> {
  const missing = whyNoNetwork() ?? whyNoEtcd() ?? installIfPossible('haproxy', 'haproxy');
  if (missing !== undefined) return { missing, cannotHave: true };
  const [compiler, torch, boto3] = [findProgram('cc'), await installTorch(), await pythonTool('boto3')];
  if ('missing' in compiler) return compiler;
  if ('missing' in torch) return torch;
  return 'missing' in boto3 ? boto3 : { torch, boto3 };
}

/** After a kill, the machines refuse connections. After a power cut they are silent. A partition spares the clients. */
async function destroy({ network, arbiter, clients }: Places, [lost, survivor]: [Site, Site], { fault }: Night) {
  const inside = machinesOf(lost) as Machine[];
  const outside = [...(machinesOf(survivor) as Machine[]), arbiter, ...(fault === 'power cut' ? [clients] : [])];
  if (fault !== 'kill') await network.cut(inside, outside);
  if (fault !== 'partition') await Promise.all(inside.map((machine) => machine.killPrograms()));
}

/** Resolves while the job uploads a checkpoint in parts, after it has saved at least two. */
async function untilJobUploads(home: S3Client, job: Program): Promise<void> {
  const uploads = async () => String((await home.ask({ method: 'GET', target: `/${bucket}?uploads=` })).body);
  const isDue = async () => job.hasEnded || /step-[3-6]00/.test(await uploads());
  await expect.poll(isDue, { ...patiently, interval: 100 }).toBe(true);
  expect(job.hasEnded, job.err).toBe(false);
}

function printReport(night: Night, { job, writers }: Record<'job' | 'writers', Program>): void {
  const count = (texts: readonly (string | undefined)[]) =>
    Object.fromEntries([...Map.groupBy(texts.filter(Boolean), String)].map(([text, all]) => [text, all.length]));
  const failedAttempts = ({ reports }: Program) => count(reports.map(({ failedAttempt }) => failedAttempt));
  const report = {
    ...night,
    longestPauseMs: Math.max(...writers.reports.map(({ durationMs = 0 }) => durationMs)),
    outcomes: count(writers.reports.map(({ outcome }) => outcome)),
    failedAttemptsOfWriters: failedAttempts(writers),
    failedAttemptsOfJob: failedAttempts(job),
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
async function expectAllCheckpoints(survivor: S3Client): Promise<void> {
  const shardBytes = (step: number) =>
    Promise.all([0, 1].map(async (rank) => (await read(step, `__${rank}_0.distcp`))?.body.length));
  const read = (step: number, file: string) => survivor.get(bucket, `large/step-${step}/${file}`);
  const first = await shardBytes(100);
  for (let step = 100; step <= lastStep; step += 100) {
    expect(await read(step, '.metadata'), `the last file of step ${step}`).toBeDefined();
    expect(await shardBytes(step), `the shards of step ${step}`).toEqual(first);
  }
}

async function surviveNight(places: Places, night: Night, { torch, boto3 }: Tools): Promise<void> {
  const { east, west } = places;
  const [lost, survivor] = night.role === 'home' ? [east, west] : [west, east];
  const ca = await readFile(places.certificate, 'utf8');
  const connect = ({ nodes: [{ target }] }: Site) =>
    new S3Client({ ...target, endpoint: target.endpoint.replace('http:', 'https:'), ca });
  using atHome = connect(east);
  using atSurvivor = connect(survivor);
  trace('the programs start');
  const [job, writers] = [await startJob(places, torch), await startWriters(places, boto3)];
  onTestFinished(() => {
    trace(`HAProxy has printed:\n${places.clients.log}`);
    printReport(night, { job, writers });
  });
  await expect.poll(() => writers.reports, patiently).toContainEqual({ isUploadOpen: true });
  await untilJobUploads(atHome, job);

  trace(`${lost.name} is destroyed`);
  await destroy(places, [lost, survivor], night);
  const exitCode = await job.ended;
  writers.closeInput();
  await writers.ended;
  trace('the programs have ended');
  await expectAllWrites(atSurvivor, writers);
  expect(exitCode, job.err).toBe(0);
  await expectAllCheckpoints(atSurvivor);
}

describeClient('the night', await findTools(), (tools) => {
  test.for(nights)('the job and the writers survive a $fault of the $role', { timeout: 400_000 }, async (night) => {
    await using stack = new AsyncDisposableStack();
    const places = await startPlaces(stack);
    await watchingLogs([places.east, places.west], night, () => surviveNight(places, night, tools));
  });
});
