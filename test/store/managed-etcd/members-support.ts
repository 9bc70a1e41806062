/** What the tests of etcd's members share: clients that keep writing, and ways to watch and fill etcd. */
import { expect } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { openCatalogOfNode } from '../../../src/store/startup/site/site-catalog.ts';
import { writeSiteFile } from '../../../src/store/startup/site/site-file.ts';
import { S3Client } from '../../support/client.ts';
import { SteadyWrites } from '../../support/steady-writes.ts';
import type { Machine, ManagedSite } from './managed-site.ts';

export const patience = { timeout: 120_000, interval: 1_000 };
export const bucket = 'load';

export function clientOf(site: ManagedSite, { endpoint }: Machine): S3Client {
  return new S3Client({ endpoint, ...site.rootKey });
}

export function writeTo(site: ManagedSite, machine: Machine): SteadyWrites {
  return new SteadyWrites(clientOf(site, machine), { buckets: [bucket], prefix: machine.name, everyMs: 250 });
}

export async function untilWritten(writes: SteadyWrites): Promise<void> {
  const nowMs = performance.now();
  await expect.poll(() => writes.begunAfter(nowMs).length, patience).toBeGreaterThan(0);
}

/** Stops the writes, and reads all that were acknowledged. */
export async function expectIntact(writes: SteadyWrites, reader: S3Client): Promise<void> {
  writes[Symbol.dispose]();
  expect(writes.acknowledged).not.toEqual([]);
  for (const { key } of writes.acknowledged) expect((await reader.get(bucket, key))?.body.toString()).toBe(key);
}

/** Waits until `status` shows exactly these voters, such as `a b c`, all of them up and none changing. */
export async function untilVoters(machine: Machine, names: string): Promise<void> {
  const read = async () => {
    const { database } = await machine.status();
    const voters = database?.members.map(({ name, state }) => (state === 'up' ? name : `${name} (${state})`));
    return database?.managed?.change ?? voters?.join(' ');
  };
  await expect.poll(read, patience).toBe(names);
}

/** Stops the node, does something to it, and waits until it runs a new member. */
export async function untilReplaced(machine: Machine, change: (folder: string) => unknown, flags: string[] = []) {
  const { member } = await machine.file();
  await machine.stop();
  await change(`${machine.directory}/${member?.folder}`);
  await machine.start(flags);
  await expect.poll(async () => (await machine.file()).member?.id ?? member?.id, patience).not.toBe(member?.id);
}

export async function restartWithQuota(machine: Machine, quotaBytes: number): Promise<void> {
  await machine.stop();
  await writeSiteFile(machine.directory, { ...(await machine.file()), quotaBytes });
  await machine.start();
}

/** Writes records that the store ignores. Rejects with `disk.full` at etcd's quota. */
export async function fillCatalog(machine: Machine, bytes: number): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const kv = stack.adopt(await openCatalogOfNode(machine.directory), (each) => each.close());
  const value = new Uint8Array(MiB / 8);
  for (let at = 0; at * value.length < bytes; at++) await kv.commit({ put: [{ key: Uint8Array.of(0xff, at), value }] });
}

/** Deletes the records of `fillCatalog`, and compacts etcd as the store would later. */
export async function emptyCatalog(machine: Machine): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const kv = stack.adopt(await openCatalogOfNode(machine.directory), (each) => each.close());
  await Promise.all(Array.from({ length: 256 }, (_, at) => kv.commit({ delete: [Uint8Array.of(0xff, at)] })));
  await kv.trim((await kv.status()).revision);
}
