/** What the tests of etcd's members share: clients that keep writing, and ways to watch and fill etcd. */
import { execFileSync } from 'node:child_process';
import { expect } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { MiB } from '../../../src/base/units.ts';
import { setMaintenance } from '../../../src/store/catalog/nodes.ts';
import { metricIn, readMetrics } from '../../../src/store/kv/etcd/metrics.ts';
import { nodeCredentials } from '../../../src/store/startup/site/authority.ts';
import { openCatalogOfNode } from '../../../src/store/startup/site/site-catalog.ts';
import { writeSiteFile } from '../../../src/store/startup/site/site-file.ts';
import { readSiteKey } from '../../../src/store/startup/site/site-key.ts';
import { S3Client } from '../../support/client.ts';
import { SteadyWrites } from '../../support/steady-writes.ts';
import type { Machine, ManagedSite } from './managed-site.ts';

export const patience = { timeout: 120_000, interval: 1_000 };
export const bucket = 'load';

export function clientOf(site: ManagedSite, { endpoint }: Machine): S3Client {
  return new S3Client({ endpoint, ...site.rootKey });
}

/** Returns the process id of the node's etcd. */
export function etcdOf({ program }: Machine): number {
  return Number(execFileSync('pgrep', ['-x', '-P', `${program?.pid}`, 'etcd']));
}

export async function metricOf(machine: Machine, name: string): Promise<number> {
  const tls = await nodeCredentials(await readSiteKey(machine.directory), []);
  const { client } = (await machine.file()).self;
  const metrics = await readMetrics(client, { tls, clock: systemClock, callTimeoutMs: patience.timeout }, {});
  return Number(metricIn(metrics, name));
}

/** Returns the machines of a site of three nodes, beginning with that of etcd's leader. */
export async function leaderFirst({ machines }: ManagedSite): Promise<[Machine, Machine, Machine]> {
  const leads = await Promise.all(machines.map((machine) => metricOf(machine, 'etcd_server_is_leader')));
  const at = leads.indexOf(1);
  return [...machines.slice(at), ...machines.slice(0, at)] as [Machine, Machine, Machine];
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

/** Puts a node that is about to join into maintenance. It then gets no member, and the site goes on without it. */
export async function withholdMember({ directory }: Machine, name: string): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const kv = stack.adopt(await openCatalogOfNode(directory), (each) => each.close());
  await setMaintenance(kv, name, true, {});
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
