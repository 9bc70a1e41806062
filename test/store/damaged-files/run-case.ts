/** Starts a store with one damaged file, reads everything, collects garbage, scrubs, and reads again. */
import { basename } from 'node:path';
import { expect } from 'vitest';
import { trace } from '../../support/seeds.ts';
import { until } from '../../support/until.ts';
import { buckets, makeGarbage } from './content.ts';
import type { SweptStore } from './swept-store.ts';

/**
 * - `whole`: without an operator, the store has all its copies again, or never needed what was damaged.
 * - `reported`: all objects can be read, and a command names the damage.
 * - `refused`: the server does not start, and names the file. With a copy of that file, the store is whole.
 */
export type Outcome = 'whole' | 'reported' | 'refused';

/** Only keys and the configuration may keep a server from starting. */
const existsOnce = /^(master-key|backup-key|data\/(site-key|root-key\.json|site\.json|store\.json|node\.yaml))$/;
const collecting = ['--collect-period', '200ms', '--keep-deleted', '0ms'];
const patience = { timeout: 120_000, interval: 500 };

export async function runCase(store: SweptStore, path: string): Promise<Outcome> {
  const others = store.machines.filter((machine) => machine !== store.victim);
  const [wasRefused] = await Promise.all([
    startVictim(store, path),
    ...others.map((machine) => store.start(machine, ...collecting)),
  ]);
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
  await expect.poll(() => findDamage(store), patience).toEqual([]);
  await readEverything(store);
  if (wasRefused) return 'refused';
  return path.includes('backup') ? checkBackup(store) : 'whole';
}

/** Returns whether the server needed a copy of the file. */
async function startVictim(store: SweptStore, path: string): Promise<boolean> {
  try {
    await store.start(store.victim, ...collecting);
    return false;
  } catch (error) {
    if (!existsOnce.test(path)) throw error;
    const lastWords = store.victim.program?.err.trim().split('\n').slice(-3).join('\n');
    trace(`${path}: ${lastWords}`);
    expect(lastWords).toContain(basename(path));
    expect(lastWords).not.toMatch(/"bug"|internal error/);
    await store.restore(path);
    await store.start(store.victim, ...collecting);
    return true;
  }
}

async function readEverything({ machines, content }: SweptStore): Promise<void> {
  for (const machine of machines) for (const bucket of buckets) await content.expectIn(machine, bucket);
}

/** A block that has wrongly lost its reference would be deleted no later than the new garbage. */
async function collectGarbage({ machines, victim }: SweptStore): Promise<void> {
  const purges = () => machines.flatMap(({ program }) => program?.err.match(/Garbage was collected/g) ?? []).length;
  const before = purges();
  await makeGarbage(victim);
  await until('a garbage collection', () => purges() > before, { withinMs: patience.timeout });
}

/** Does not rely on `status` alone, but also reads every copy and every record. */
async function findDamage({ victim, content }: SweptStore): Promise<readonly string[]> {
  const { safety, summary, problems } = await victim.status();
  if (safety !== 'safe' || problems.length > 0) return [summary, ...problems];
  for (const command of [['catalog', 'verify'], ...content.urls.map((url) => ['object', 'verify', url])]) {
    const { code, out, err } = await victim.run(...command);
    if (code !== 0) return [`${command.join(' ')}: ${out}${err}`];
  }
  return [];
}

/** Unless the verification of a backup fails, the backup must restore the latest objects. */
async function checkBackup({ victim, backup, content }: SweptStore): Promise<Outcome> {
  const { code, out, err } = await victim.run('backup', 'verify', '--read-percent', '100');
  trace(out + err);
  expect(out + err).not.toMatch(/"bug"|internal error/);
  if (code !== 0) return 'reported';
  for (const bucket of buckets) {
    await victim.json('backup', 'restore', ...backup, `s3://${bucket}`, '--into', `restored-${bucket}`);
    await content.expectIn(victim, bucket, `restored-${bucket}`);
  }
  return 'whole';
}
