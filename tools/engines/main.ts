/**
 * `npm run engines -- NAME...` starts real engines for development, prints the configuration that uses them, and stops
 * them at Ctrl-C.
 */
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { ceph } from './ceph.ts';
import type { Engine, RunningEngine } from './engine.ts';
import { etcd } from './etcd.ts';
import { hdfs } from './hdfs.ts';
import { memcached } from './memcached.ts';
import { postgres } from './postgres.ts';
import { redis } from './redis.ts';

const engines: Readonly<Record<string, Engine>> = {
  ceph,
  etcd,
  hdfs,
  memcached,
  postgres,
  redis,
};

const names = [...new Set(process.argv.slice(2))];
const unknown = names.filter((name) => !Object.hasOwn(engines, name));
if (names.length === 0 || unknown.length > 0) {
  for (const name of unknown) console.error(`Unknown engine "${name}".`);
  console.error(`Usage: npm run engines -- NAME...\nEngines: ${Object.keys(engines).join(', ')}`);
  process.exit(2);
}
const chosen = names.map((name) => engines[name] as Engine);
const missing = chosen.map((engine) => engine.whyMissing()).filter((reason) => reason !== undefined);
if (missing.length > 0) {
  console.error(missing.join('\n'));
  process.exit(3);
}

const interrupted = Promise.race(['SIGINT', 'SIGTERM', 'SIGHUP'].map((signal) => once(process, signal)));
const running: RunningEngine[] = [];
try {
  for (const engine of chosen) running.push(await engine.start());
  const hasDisk = needsDisk(running);
  if (hasDisk) running.unshift(await startDisk());
  console.log(`# Configuration of Copyset:\n${configurationOf(running)}`);
  console.log('Save it as copyset.yaml, and run in another terminal: node bin/copyset.mjs serve --config copyset.yaml');
  console.log('The access key for clients is then in root-key.json in the data directory.');
  if (hasDisk) console.log('One disk is enough for a trial; `status` will say that real data needs three.');
  console.log('The engines run until you press Ctrl-C. Then their data is deleted.');
  const keepAlive = setInterval(() => undefined, 60_000);
  await interrupted;
  clearInterval(keepAlive);
} finally {
  for (const engine of running) await engine.stop();
}

/** The volumes are in engines, and so far nothing can store the catalog. */
function needsDisk(engines: readonly RunningEngine[]): boolean {
  const names = engines.flatMap(({ options }) => Object.keys(options));
  return names.includes('volumes') && !names.includes('catalog');
}

/** A data directory of its own, because the store cannot be used without the engines. */
async function startDisk(): Promise<RunningEngine> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-store-'));
  return {
    options: { dir: join(folder, 'data'), volumes: [join(folder, 'disk')] },
    stop: () => rm(folder, { recursive: true }),
  };
}

/** Lists are combined. Of several values for one option the first counts, and the others are comments. */
function configurationOf(engines: readonly RunningEngine[]): string {
  const byName = Map.groupBy(
    engines.flatMap(({ options }) => Object.entries(options)),
    ([name]) => name,
  );
  return [...byName]
    .map(([name, entries]) => {
      const values = entries.map(([, value]) => value);
      if (values.every(Array.isArray)) return stringify({ [name]: values.flat() });
      return values.map((value, at) => `${at === 0 ? '' : '# '}${stringify({ [name]: value })}`).join('');
    })
    .join('');
}
