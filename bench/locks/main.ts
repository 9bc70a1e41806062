/**
 * Measures the time to acquire a free lock, next to etcd: `npm run bench -- locks [--repeats N] [--write]`. The
 * contenders take turns, so that other work on the machine slows all of them alike.
 */

import { execFile } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs, promisify } from 'node:util';
import { Client } from 'undici';
import { connectLocks } from '../../src/clients/s3/locks.ts';
import { startDev } from '../../test/support/dev-process.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { startEtcd, whyNoEtcd } from '../../tools/engines/etcd.ts';
import { root } from '../../tools/process.ts';
import { optionsOrExit, wholeNumber } from '../command-line.ts';
import { loadText, machine } from '../machine.ts';
import { writeResult } from '../results-file.ts';
import { formatFixed, median } from '../statistics.ts';

const { repeats, write } = optionsOrExit((args) => {
  const { values } = parseArgs({ args, options: { repeats: { type: 'string' }, write: { type: 'boolean' } } });
  const missing = whyNoEtcd();
  if (missing !== undefined) throw new Error(missing);
  return { repeats: wholeNumber('--repeats', Number(values.repeats ?? 20)), write: values.write };
});

const callsPerRepeat = 25;
const program = join(root, 'bin/copyset.mjs');
const run = promisify(execFile);

/** `acquire` resolves with the function that releases the lock. `command` runs `true` under a lock. */
type Contender = {
  readonly name: string;
  readonly acquire: () => Promise<() => Promise<unknown>>;
  readonly command: () => Promise<unknown>;
};

await using cleanUp = new AsyncDisposableStack();
const folder = cleanUp.adopt(await mkdtemp(join(tmpdir(), 'copyset-locks-')), (path) => rm(path, { recursive: true }));
const etcd = cleanUp.adopt(await startEtcd(), (server) => server.stop());

/** Makes the two calls that `etcdctl lock` makes, through etcd's HTTP gateway. */
function etcdContender(): Contender {
  const client = cleanUp.adopt(new Client(`http://${etcd.endpoint}`), (each) => each.close());
  const call = async (path: string, input: object) => {
    const { statusCode, body } = await client.request({ method: 'POST', path, body: JSON.stringify(input) });
    if (statusCode !== 200) throw new Error(`${path}: ${await body.text()}`);
    return (await body.json()) as { readonly ID?: string };
  };
  return {
    name: 'etcd',
    acquire: async () => {
      const { ID } = await call('/v3/lease/grant', { TTL: 15 });
      await call('/v3/lock/lock', { name: btoa('job'), lease: ID });
      return () => call('/v3/lease/revoke', { ID });
    },
    command: () => run('etcdctl', ['--endpoints', etcd.endpoint, 'lock', 'job', 'true']),
  };
}

async function copysetContender(catalog: string, ...args: readonly string[]): Promise<Contender> {
  const directory = join(folder, catalog);
  const { endpoint, accessKeyId, secretAccessKey } = cleanUp.use(await startDev(directory, ...args)).ready;
  const locks = cleanUp.use(connectLocks({ endpoint, credentials: { accessKeyId, secretAccessKey } }));
  const env = { ...process.env, AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey };
  await run(process.execPath, [program, 'mb', 's3://locks', '--endpoint', endpoint], { env });
  const line = [program, 'lock', 's3://locks/job', '--endpoint', endpoint, '--', 'true'];
  return {
    name: `Copyset on ${catalog}`,
    acquire: () => locks.acquire('locks', 'job').then((lock) => () => lock.release()),
    command: () => run(process.execPath, line, { env }),
  };
}

async function timed<T>(samplesMs: number[], work: () => Promise<T>): Promise<T> {
  const startedMs = performance.now();
  const result = await work();
  samplesMs.push(performance.now() - startedMs);
  return result;
}

await writeFile(join(folder, 'secret'), 'the-secret-of-the-benchmark');
const rootKey = ['--root-access-key-id', 'BENCH', '--root-secret-key-file', join(folder, 'secret')];
const contenders = [
  etcdContender(),
  await copysetContender('SQLite'),
  await copysetContender('etcd', '--catalog', `etcd://${etcd.endpoint}/copyset`, ...rootKey),
].map((contender) => ({ ...contender, callsMs: [] as number[], commandsMs: [] as number[] }));

for (let repeat = 0; repeat < repeats; repeat++) {
  for (const { acquire, command, callsMs, commandsMs } of contenders) {
    for (let call = 0; call < callsPerRepeat; call++) await (await timed(callsMs, acquire))();
    await timed(commandsMs, command);
  }
}

const cell = (samplesMs: readonly number[], peerMs: readonly number[] = []) =>
  `${formatFixed(median(samplesMs), 1)} ms (${formatFixed(median(samplesMs) / median(peerMs), 1)}x)`;
const [peer] = contenders;
const table = markdownTable(
  ['median (ratio to etcd)', 'acquire from a running program', '`etcdctl lock` or `copyset lock`, with `true`'],
  contenders.map(({ name, callsMs, commandsMs }) => [
    name,
    cell(callsMs, peer?.callsMs),
    cell(commandsMs, peer?.commandsMs),
  ]),
);
const result = `${table}\n\n${machine()}; load average ${loadText()}`;
console.log(result);
if (write) await writeResult('locks', result);
