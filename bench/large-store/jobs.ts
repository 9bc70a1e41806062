/** Measures starts and long jobs. A job that takes more than 45 minutes ends the measurements of its store. */

import { randomBytes, randomInt } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { raceAbort } from '../../src/base/async/abort.ts';
import { mapBounded } from '../../src/base/async/promises.ts';
import { MiB } from '../../src/base/units.ts';
import { CopysetProgram, copyset } from '../../test/support/dev-process.ts';
import { keyAt } from '../../test/support/fill-catalog.ts';
import { bucket } from '../load/endpoint.ts';
import type { Trial } from './figures.ts';
import { objectBytes } from './fill.ts';
import { readObject } from './requests.ts';

const maxJobMs = 45 * 60_000;
const changedObjects = 1_000;

/** The work may return the time at which the job really began. */
type Work = (signal: AbortSignal) => Promise<number | undefined>;

async function measure({ store, size, meter, signal, record }: Trial, name: string, work: Work): Promise<void> {
  const [calledAtMs, limit] = [Date.now(), AbortSignal.timeout(maxJobMs)];
  try {
    const beganAtMs = (await work(AbortSignal.any([signal, limit]))) ?? calledAtMs;
    record(
      { name: `${name}, s`, value: (Date.now() - beganAtMs) / 1000 },
      { name: `${name}, CPU s per million`, value: (1e6 * meter.cpuSecondsSince(beganAtMs)) / size, isCompared: true },
    );
  } catch (error) {
    if (!limit.aborted) throw error;
    for (const { kind, unit, done, startedAtMs } of (await store.admin.status()).jobs)
      record({ name: `unfinished ${kind}, ${unit}/s`, value: (1000 * done) / (Date.now() - startedAtMs) });
    throw new Error(`the ${name} was stopped after 45 minutes`, { cause: error });
  }
}

/** The start ends with the first object that a client has read. */
export function measureStart(trial: Trial, name: string): Promise<void> {
  return measure(trial, name, async (signal): Promise<undefined> => {
    await trial.store.start(signal);
    using client = trial.store.client();
    await readObject(client, 0);
  });
}

/** A server begins its first collection by itself, a minute after its start. */
export function measureCollection(trial: Trial): Promise<void> {
  return measure(trial, 'collection', async (signal) => {
    for (; ; await wait(100, undefined, { signal })) {
      const [line] = /^.*"deletedBlocks".*\n/m.exec(trial.store.log) ?? [];
      if (line === undefined) continue;
      const { time, tookMs } = JSON.parse(line);
      return Date.parse(time) - tookMs;
    }
  });
}

export async function measureBackups(trial: Trial): Promise<void> {
  const { store, size } = trial;
  const [url, keyFile] = [join(store.folder, 'backup'), join(store.folder, 'backup.key')];
  await mkdir(url);
  await copyset('backup', 'create-key', keyFile);
  const backUp: Work = (signal) => run(trial, ['backup', 'create', url, '--backup-key-file', keyFile], signal);
  await measure(trial, 'first backup', backUp);
  using client = store.client();
  const keys = Array.from({ length: changedObjects }, () => keyAt(randomInt(size)));
  await mapBounded(keys, 16, (key) => client.put(bucket, key, randomBytes(objectBytes)));
  await measure(trial, 'backup of 1,000 changes', backUp);
}

/** Forks the whole bucket, reads from the fork, and removes it. */
export async function measureFork(trial: Trial): Promise<void> {
  const { store, size, meter, record } = trial;
  record({ name: 'memory of the server before, MiB', value: meter.memory().serverBytes / MiB });
  await measure(trial, 'fork', (signal) => run(trial, ['bucket', 'fork', bucket, 'fork', '--read-only'], signal));
  using client = store.client();
  for (const number of [0, size - 1])
    if ((await client.get('fork', keyAt(number))) === undefined) throw new Error(`the fork lacks object ${number}`);
  await measure(trial, 'removal of the fork', (signal) => run(trial, ['bucket', 'rm', 'fork', '--force'], signal));
}

/** Moves the catalog from managed etcd, and then reads objects from a node that runs on PostgreSQL. */
export async function measureMigration(trial: Trial): Promise<void> {
  const { store, size } = trial;
  const url = await store.postgresUrl();
  await measure(trial, 'migration to PostgreSQL', (signal) => run(trial, ['catalog', 'migrate', url], signal));
  await store.stop();
  await store.start(trial.signal, ['--catalog', url]);
  using client = store.client();
  const numbers = [0, size - 1, ...Array.from({ length: 1_000 }, () => randomInt(size))];
  await mapBounded(numbers, 16, (number) => readObject(client, number));
}

/** Runs a command. Its job begins with the first report of progress, so the start of the process does not count. */
async function run({ store }: Trial, args: readonly string[], signal: AbortSignal): Promise<number | undefined> {
  const program = new CopysetProgram([...args, '--dir', store.directory, '--json']);
  try {
    const code = await raceAbort(program.ended, signal);
    if (code !== 0)
      throw new Error(`copyset ${args[0]} ended with ${code}: ${(program.out + program.err).slice(-1000)}`);
    return Number(/"startedAtMs":(\d+)/.exec(program.out)?.[1]) || undefined;
  } finally {
    program.signal('SIGKILL');
  }
}
