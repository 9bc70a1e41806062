/**
 * A split cuts off an asynchronous standby of PostgreSQL, together with a node that is receiving a PUT. The other nodes
 * expel that node and collect the PUT's blocks. The promotion of the standby then undoes the expulsion.
 */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import pg from 'pg';
import { expect, onTestFailed, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { findPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { asUser, launchSinglePostgres } from './machines/databases.ts';
import type { AnyMachine } from './machines/machine.ts';
import { Network, type SiteNetwork, whyNoNetwork } from './machines/network.ts';
import { patiently, Site, type SiteNode } from './machines/site.ts';

const blocks = 40;

async function query({ address }: AnyMachine, text: string): Promise<unknown[]> {
  const client = new pg.Client(`postgres://copyset@${address}:5432/postgres`);
  await client.connect();
  await using _ = { [Symbol.asyncDispose]: () => client.end() };
  return (await client.query(text)).rows;
}

async function startPair(network: SiteNetwork) {
  const [primary, standby] = [await network.add('db1'), await network.add('db2')];
  const source = launchSinglePostgres(primary);
  await expect.poll(() => query(primary, 'SELECT 1'), patiently).toBeDefined();
  const script = `"$(dirname "$(realpath "$1")")/pg_basebackup" -d "$2" -D "$3" -R -c fast --no-sync &&
    exec "$1" -D "$3" -h 0.0.0.0 -k ''`;
  const args = [findPostgres()?.postgres ?? '', source, join(standby.local, 'postgres')];
  standby.launch([...asUser, 'sh', '-c', script, 'sh', ...args]);
  await expect.poll(() => query(standby, 'SELECT 1'), patiently).toBeDefined();
  const url = `postgres://copyset@${primary.address}:5432,${standby.address}:5432/postgres?standby=asynchronous`;
  const database = { url, machines: [primary, standby], leader: async () => primary, restart: () => undefined };
  return { primary, standby, database };
}

/** Counts the copies on the active volumes, as this node sees them. */
async function copiesAt(node: SiteNode): Promise<number | undefined> {
  const volumes = (await node.status())?.volumes.filter(({ state }) => state === 'active');
  return volumes?.reduce((sum, volume) => sum + (volume.blocks ?? 0), 0);
}

test.skipIf(whyNoNetwork() ?? whyNoPostgres())('a PUT whose blocks were collected during a split fails', async () => {
  await using machines = await Network.create();
  const network: SiteNetwork = machines;
  const { primary, standby, database } = await startPair(network);
  const options = { 'collect-period': '1s', 'keep-deleted': '0s', 'block-bytes': '1MiB' };
  const site = await Site.install(network, database, { nodes: 4, volumes: 1, tls: false, options });
  onTestFailed(() => console.error(site.nodes.map(({ name, log }) => `${name}:\n${log.slice(-3_000)}`).join('\n')));
  for (const node of site.nodes) node.start();
  await site.whole();
  const [writer, ...others] = site.nodes as [SiteNode, SiteNode, ...SiteNode[]];
  using client = writer.client();
  await client.createBucket('models');

  const body = randomBytes(blocks * MiB + 1);
  const lastByte = Promise.withResolvers<void>();
  const putting = client.ask({ method: 'PUT', target: '/models/weights', body, lastByteAfter: lastByte.promise });
  await expect.poll(() => copiesAt(writer), patiently).toBeGreaterThanOrEqual(3 * blocks);
  const [position] = (await query(primary, 'SELECT pg_current_wal_lsn() AS lsn')) as [{ lsn: string }];
  const hasReplayed = `SELECT 1 WHERE pg_last_wal_replay_lsn() >= '${position.lsn}'`;
  await expect.poll(() => query(standby, hasReplayed), patiently).toHaveLength(1);

  await network.cut([standby, writer.machine], [primary, ...others.map(({ machine }) => machine)]);
  await expect.poll(() => copiesAt(others[0]), patiently).toBe(0);
  await primary.killPrograms();
  await query(standby, 'SELECT pg_promote()');
  await expect.poll(() => writer.status(), patiently).toBeDefined();
  await network.heal();
  await site.whole();
  expect(writer.log).not.toContain('Restarting it');

  lastByte.resolve();
  expect((await putting).status).toBe(503);
  expect(await client.get('models', 'weights')).toBeUndefined();
  await client.put('models', 'weights', body);
  expect((await client.get('models', 'weights'))?.body.equals(body)).toBe(true);
});
