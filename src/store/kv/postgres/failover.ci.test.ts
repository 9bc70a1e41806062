/** A standby is promoted while the old primary keeps running, as happens when the network is partitioned. */
import pg from 'pg';
import { describe, expect, onTestFinished, test } from 'vitest';
import { PostgresRelay } from '../../../../test/support/postgres-relay.ts';
import { startPostgresPair, whyNoPostgres } from '../../../../tools/engines/postgres.ts';
import { utf8 } from '../../../base/bytes.ts';
import { settlesWithin, systemClock } from '../../../base/clock.ts';
import { numberOf, put, refused } from '../conformance/support.conformance.ts';
import { untilAnswered } from '../retried-reads.ts';
import { openPostgresKv, type PostgresKv, type PostgresKvOptions } from './postgres-kv.ts';

const missing = whyNoPostgres();
if (missing !== undefined) test.skip(`two primaries of PostgreSQL: skipped: ${missing}`);

const foreverMs = 600_000;
const key = utf8('a');
const heartbeat = { put: [put('heartbeat', '1')], isEssential: true };

async function open(options: PostgresKvOptions): Promise<PostgresKv> {
  const kv = await openPostgresKv(options);
  onTestFinished(() => kv.close());
  return kv;
}

async function runSql(url: string, ...statements: readonly string[]): Promise<void> {
  const client = new pg.Client(url);
  await client.connect();
  for (const statement of statements) await client.query(statement);
  await client.end();
}

/** Starts a primary and its standby. The key has the value 1, and `old` is a client of the primary. */
async function start() {
  const pair = await startPostgresPair();
  onTestFinished(() => pair.stop());
  const old = await open({ url: pair.primary.url, callTimeoutMs: 2_000, failoverWaitMs: foreverMs });
  await old.commit({ put: [put('a', '1')] });
  return { pair, old };
}

describe.skipIf(missing !== undefined)('two primaries of PostgreSQL', () => {
  test('the new primary serves only essential commits until the leases on the old one have lapsed', async () => {
    const { pair, old } = await start();
    await pair.promote();
    const { url } = pair.standby;
    const patient = await open({ url, failoverWaitMs: foreverMs });
    const committing = patient.commit({ put: [put('a', '2')] });
    const reads = [patient.get(key), patient.range({ from: key, limit: 1 }), patient.changes(0, 1)];
    expect(await patient.commit(heartbeat)).toEqual({ committed: true, revision: 2 });

    // The old primary answers reads, but it confirms no heartbeat.
    expect(numberOf(await old.get(key))).toBe(1);
    await refused(old.commit(heartbeat), 'kv.unknown_outcome');
    expect(await settlesWithin(Promise.race([committing, ...reads]), 0, { clock: systemClock })).toBe(false);

    // The first client whose wait is over ends the wait for all others.
    const startedMs = systemClock.monotonicMs();
    await (await open({ url, failoverWaitMs: 1_000 })).get(key);
    expect(systemClock.monotonicMs() - startedMs).toBeGreaterThanOrEqual(1_000);
    expect(await committing).toEqual({ committed: true, revision: 3 });
    await Promise.all(reads);
    expect(numberOf(await (await open({ url, failoverWaitMs: foreverMs })).get(key))).toBe(2);
  });

  test('reads from the old primary are not confirmed by the new one', async () => {
    const { pair } = await start();
    const url = pair.primary.url.replace(`:${pair.primary.port}`, `$&,127.0.0.1:${pair.standby.port}`);
    const kv = await open({ url, failoverWaitMs: 0 });
    const { revision } = await kv.status();
    await pair.primary.stop();
    await pair.promote();
    await expect.poll(() => kv.commit(heartbeat), { timeout: 30_000 }).toMatchObject({ committed: true });
    await refused(kv.confirmReads(revision), 'busy');
    expect((await kv.range({ from: key, limit: 1 })).doubtedTo).toBeGreaterThan(revision);
    await kv.confirmReads((await kv.status()).revision);
  });

  test('a waiting commit can be aborted, and fails without effect if the new primary stops', async () => {
    const { pair } = await start();
    await pair.promote();
    const kv = await open({ url: pair.standby.url, failoverWaitMs: foreverMs });
    const signal = AbortSignal.timeout(50);
    await expect(kv.commit({ put: [put('a', '2')] }, { signal })).rejects.toThrow();
    await Promise.all([refused(kv.commit({ put: [put('a', '3')] }), 'kv.unreachable'), pair.standby.stop()]);
    await pair.restartStandby();
    expect(numberOf(await (await open({ url: pair.standby.url, failoverWaitMs: 0 })).get(key))).toBe(1);
  });

  test('an address that leads to both primaries is refused', async () => {
    const { pair } = await start();
    await pair.promote();
    using relay = await PostgresRelay.start(pair.standby.url);
    relay.portFor = (connection) => (connection === 3 ? pair.primary.port : pair.standby.port);
    await expect(open({ url: relay.url })).rejects.toThrow('leads to more than one server');
  });

  test('a client never chooses between two primaries that confirm commits, and names the other one', async () => {
    const { pair } = await start();
    const { primary, standby } = pair;
    const url = primary.url.replace(`:${primary.port}`, `:${standby.port},127.0.0.1:${primary.port}`);
    const running = await open({ url });
    const members = async () => (await running.members()).members.map(({ state }) => state);
    expect(await running.members()).toMatchObject({ redundancy: 'unknown', needed: 2 });
    expect(await members()).toEqual(['up', 'up']);

    await pair.promote();
    await runSql(primary.url, "ALTER SYSTEM SET synchronous_standby_names = ''", 'SELECT pg_reload_conf()');
    await expect(open({ url })).rejects.toThrow('are separate primaries');
    await running.commit({ put: [put('a', '2')] });
    await runSql(
      primary.url,
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'copyset'",
    );
    await expect.poll(async () => numberOf(await running.get(key))).toBe(2);
    expect(await members()).toEqual(['foreign', 'up']);

    await standby.stop();
    await runSql(primary.url, "CREATE ROLE plain LOGIN PASSWORD 'plain'", 'CREATE DATABASE plain OWNER plain');
    const plain = await open({
      url: `postgres://plain:plain@127.0.0.1:${primary.port},localhost:${primary.port}/plain`,
    });
    expect(await plain.members()).toMatchObject({ redundancy: 'none', members: [{ state: 'up' }, { state: 'up' }] });
    expect(await members()).toEqual(['down', 'up']);
  });

  test('the synchronous standby is needed, also if the URL omits it and the user has no privileges', async () => {
    const { primary, standby } = (await start()).pair;
    await runSql(primary.url, "CREATE ROLE plain LOGIN PASSWORD 'plain'", 'CREATE DATABASE plain OWNER plain');
    const survey = async (...ports: readonly number[]) => {
      const kv = await open({ url: `postgres://plain:plain@${ports.map((port) => `127.0.0.1:${port}`).join()}/plain` });
      return kv.members();
    };
    const members = [{ isPrimary: true }, { name: 'standby', hosts: [], state: 'up', counts: true }];
    expect(await survey(primary.port)).toMatchObject({ needed: 2, members });
    await expect
      .poll(() => survey(primary.port, standby.port))
      .toMatchObject({ needed: 2, members: [{ isPrimary: true }, { isPrimary: false, state: 'up' }] });
  });

  test('a late answer of the old primary is dropped once the client has moved to the new one', async () => {
    const { pair } = await start();
    using relay = await PostgresRelay.start(pair.primary.url);
    const kv = await open({ url: relay.url, callTimeoutMs: foreverMs, failoverWaitMs: 0 });
    await pair.promote();
    relay.portFor = () => pair.standby.port;
    const deliver = relay.holdReplies();
    const reading = refused(kv.get(key), 'kv.unreachable');
    await relay.nextRequest();
    relay.breakFirstConnection();
    await expect.poll(() => kv.commit(heartbeat)).toMatchObject({ committed: true });
    deliver();
    await reading;
  });
});

test.skipIf(missing !== undefined)(
  'a crashed backend counts as a restart, but a lost connection does not',
  async () => {
    const { pair, old: kv } = await start();
    const countRestarts = async () =>
      (await untilAnswered(() => kv.range({ from: key, limit: 1 }), systemClock)).restarts ?? 0;
    const backends = "pg_stat_activity WHERE application_name = 'copyset'";
    await runSql(pair.primary.url, `SELECT pg_terminate_backend(pid, 10000) FROM ${backends}`);
    expect(await countRestarts()).toBe(0);

    const client = new pg.Client(pair.primary.url);
    await client.connect();
    const { rows } = await client.query(`SELECT pid FROM ${backends}`);
    await client.end();
    process.kill(rows[0].pid, 'SIGKILL');
    await expect.poll(countRestarts).toBe(1);
  },
);
