/** Starts a store with one damaged file, reads everything, collects garbage, scrubs, and reads again. */

import { glob, readFile, stat, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { expect } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { withNewestCopy } from '../../../src/features/backup/catalog-copy/read-copy.ts';
import { trace } from '../../support/seeds.ts';
import { until } from '../../support/until.ts';
import { isWhole } from '../../support/whole.ts';
import { buckets, makeGarbage } from './content.ts';
import type { SweptStore } from './swept-store.ts';

/**
 * - `whole`: without an operator, the store has all its copies again, or never needed what was damaged.
 * - `reported`: all objects can be read, and a command names the damage.
 * - `refused`: the server does not start, and names the file and the remedy. With a copy of that file, it is whole.
 * - `key missing`: the server runs, and `status` names the key that it lacks. With a copy of the file, it is whole.
 */
export type Outcome = 'whole' | 'reported' | 'refused' | 'key missing';

/** Only keys and the configuration may keep a server from starting. */
const existsOnce = {
  'one server': /^(master-key|backup-key)$/,
  'three nodes': /^(master-key|data\/(site-key|root-key\.json|site\.json|node\.yaml))$/,
};
const collecting = ['--collect-period', '1s', '--keep-deleted', '0ms'];
const patience = { timeout: 120_000, interval: 200 };

export async function runCase(store: SweptStore, path: string): Promise<Outcome> {
  const others = store.machines.filter((machine) => machine !== store.victim);
  const [wasRefused] = await Promise.all([
    startVictim(store, path),
    ...others.map((machine) => store.start(machine, ...collecting)),
  ]);
  const lacksKey = path === 'master-key' && !wasRefused && (await supplyMissingKey(store));
  await readEverything(store);
  await collectGarbage(store);
  await store.victim.run('scrub');
  await readEverything(store);
  // A directory without its identity may be a disk of another store, so only an operator may overwrite it.
  if (basename(path) === 'identity.json') {
    await expect
      .poll(async () => (await store.victim.status()).problems.join(), patience)
      .toContain(path.split('/')[0]);
    return 'reported';
  }
  await expect.poll(() => findProblems(store), patience).toEqual([]);
  // This check is not repeated, because it has the copies repaired that it finds damaged.
  expect(await findDamagedObjects(store)).toEqual([]);
  await readEverything(store);
  if (path.includes('catalog-copy')) await checkCatalogCopies(store);
  const isReported = path.startsWith('backup/') && (await isBackupDamaged(store));
  expect(isReported).toBe(/^backup\/(catalog|packs|snapshots)\//.test(path));
  if (path.includes('backup')) await checkNextBackup(store);
  if (wasRefused) return 'refused';
  if (lacksKey) return 'key missing';
  return isReported ? 'reported' : 'whole';
}

/** Shows that the commands on which `whole` relies notice damage that the running server has not met yet. */
export async function checkTheChecks(store: SweptStore): Promise<void> {
  await store.reset();
  await store.start(store.victim);
  for await (const path of glob(`${store.victim.volumes[0]}/{segments/*.seg,journal/snapshot-*}`))
    await writeFile(path, new Uint8Array((await stat(path)).size), { flag: 'r+' });
  expect((await store.victim.run('catalog', 'verify')).code).not.toBe(0);
  expect(await findDamagedObjects(store)).not.toEqual([]);
}

/** Returns whether the server needed a copy of the file. */
async function startVictim(store: SweptStore, path: string): Promise<boolean> {
  try {
    await store.start(store.victim, ...collecting);
    return false;
  } catch (error) {
    if (!existsOnce[store.shape].test(path)) throw error;
    const lastWords = store.victim.program?.err.trim().split('\n').slice(-3).join('\n');
    trace(`${path}: ${lastWords}`);
    expect(lastWords).toContain(basename(path));
    expect(lastWords).toMatch(/restore (it|the file|that file)|copy it|run `copyset/i);
    expect(lastWords).not.toMatch(/"bug"|internal error/);
    await store.restore(path);
    await store.start(store.victim, ...collecting);
    return true;
  }
}

/** Returns whether `status` asked for a master key. */
async function supplyMissingKey(store: SweptStore): Promise<boolean> {
  if (!(await store.victim.status()).problems.join().includes('lacks master key')) return false;
  await store.restore('master-key');
  return true;
}

async function readEverything({ machines, content }: SweptStore): Promise<void> {
  await Promise.all(machines.flatMap((machine) => buckets.map((bucket) => content.expectIn(machine, bucket))));
}

/** A block that has wrongly lost its reference would be deleted no later than the new garbage. */
async function collectGarbage({ machines, victim }: SweptStore): Promise<void> {
  const purges = () => machines.flatMap(({ program }) => program?.err.match(/Garbage was collected/g) ?? []).length;
  const before = purges();
  await makeGarbage(victim);
  await until('a garbage collection', () => purges() > before, { withinMs: patience.timeout });
}

async function findProblems({ victim }: SweptStore): Promise<readonly string[]> {
  const { safety, summary, problems } = await victim.status();
  if (!isWhole(safety) || problems.length > 0) return [summary, ...problems];
  const { code, out, err } = await victim.run('catalog', 'verify');
  return code === 0 ? [] : [out + err];
}

/** Reads every copy and every fragment. */
async function findDamagedObjects({ victim, content }: SweptStore): Promise<string[]> {
  const results = await Promise.all(content.urls.map((url) => victim.run('object', 'verify', url)));
  return results.filter(({ code }) => code !== 0).map(({ out, err }) => out + err);
}

/** The copy must still be updated, its newest snapshot must be readable, and each file must have an equal twin. */
async function checkCatalogCopies({ victim }: SweptStore): Promise<void> {
  const { catalogCopies = [] } = await victim.status();
  expect(catalogCopies.flatMap(({ failure }) => failure ?? [])).toEqual([]);
  const rootSecret = JSON.parse(await readFile(join(victim.directory, 'root-key.json'), 'utf8')).secretAccessKey;
  const [folder = ''] = await Array.fromAsync(glob(`${victim.root}/disk*/catalog-copy`));
  const place = { url: join(folder, '..'), rootSecret, workDir: join(victim.root, 'scratch') };
  const countDamage = async () => {
    let count = await withNewestCopy(place, async ({ skipped }) => skipped);
    for await (const path of glob(`${folder}/*/*/*.[12]`)) {
      const name = path.slice(0, -2);
      if (!(await readFile(`${name}.1`)).equals(await readFile(`${name}.2`))) count += 1;
    }
    return count;
  };
  // The node keeps writing and pruning, so a file can be without its twin for a moment.
  await expect.poll(countDamage, patience).toBe(0);
}

async function isBackupDamaged({ victim }: SweptStore): Promise<boolean> {
  for (const { id } of (await connectAdmin(victim.directory).listBackups({})).snapshots) {
    const { code, out, err } = await victim.run('backup', 'verify', '--at', id);
    if (code === 0) continue;
    expect(out + err).toMatch(/damaged|cannot be restored/);
    return true;
  }
  return false;
}

/** With a URL, the commands do not use the server's index of the backups. */
async function checkNextBackup({ victim, backup, content }: SweptStore): Promise<void> {
  for (const command of [['create'], ['prune'], ['verify', ...backup]]) await victim.json('backup', ...command);
  for (const bucket of buckets) {
    await victim.json('backup', 'restore', ...backup, `s3://${bucket}`, '--into', `restored-${bucket}`);
    await content.expectIn(victim, bucket, `restored-${bucket}`);
  }
}
