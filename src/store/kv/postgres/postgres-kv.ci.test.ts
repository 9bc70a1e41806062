import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { testCertificate } from '../../../../test/support/test-certificate.ts';
import { type LocalPostgres, startLocalPostgres } from '../../../../tools/engines/local-postgres.ts';
import { startPostgresPair, whyNoPostgres } from '../../../../tools/engines/postgres.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { pick, seededRandom } from '../../../base/random.ts';
import { everything, put, putOne, refused } from '../conformance/support.conformance.ts';
import { kvConformance } from '../kv.conformance.ts';
import type { Commit, Expectation, Kv } from '../kv.ts';
import { MemoryKv } from '../memory/memory-kv.ts';
import { openPostgresKv } from './postgres-kv.ts';

const missing = whyNoPostgres();
if (missing !== undefined) test.skip(`PostgreSQL: skipped: ${missing}`);

describe.skipIf(missing !== undefined)('PostgreSQL', () => {
  let directory: string;
  let server: LocalPostgres;
  let url: string;
  let stores = 0;
  const schemas = new Map<Kv, string>();

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'copyset-postgres-'));
    const [certificate, key] = [join(directory, 'cert.pem'), join(directory, 'key.pem')];
    await writeFile(certificate, testCertificate.cert);
    await writeFile(key, testCertificate.key, { mode: 0o600 });
    const tls = ['ssl=on', `ssl_cert_file=${certificate}`, `ssl_key_file=${key}`];
    const unusual = ['default_transaction_isolation=serializable', 'client_min_messages=debug1'];
    server = await startLocalPostgres({ directory, settings: ['fsync=off', ...tls, ...unusual] });
    url = `${server.url}?sslmode=verify-full&sslrootcert=${certificate}`;
  });

  afterAll(async () => {
    await server.stop();
    await rm(directory, { recursive: true });
  });

  async function open(schema = `store ${++stores}`): Promise<Kv> {
    const kv = await openPostgresKv({ url, schema });
    schemas.set(kv, schema);
    return kv;
  }

  kvConformance('PostgreSQL with TLS and a login', () => open(), {
    dense: true,
    runs: 10,
    reopen: (closed) => open(schemas.get(closed)),
  });

  /** Opens a store several times at once, and commits through each of the connections. */
  async function openTogether(schema: string): Promise<void> {
    const all = await Promise.all(Array.from({ length: 6 }, () => openPostgresKv({ url: server.url, schema })));
    const revisions = await Promise.all(all.map((kv) => putOne(kv, 'a')));
    expect(new Set(revisions).size).toBe(all.length);
    await Promise.all(all.map((kv) => kv.close()));
  }

  test('clients that create the tables at the same time share one store', async () => {
    for (let round = 0; round < 5; round++) await openTogether(`created together ${round}`);
  });

  test('missing procedures are added by several clients at once, while the database is being read', async () => {
    const first = await open('old');
    await first.commit({ put: [put('k', 'v')] });
    await first.close();
    await sql(server.url, 'DROP PROCEDURE old.commit_batch_v1; DROP FUNCTION old.varint; DROP TABLE old.settled');
    const backup = new pg.Client(server.url);
    await backup.connect();
    await backup.query('BEGIN; SELECT FROM old.head, old.entries, old.log');
    await openTogether('old');
    await backup.end();
    const kv = await open('old');
    expect(await kv.get(utf8('k'))).toEqual({ ...put('k', 'v'), revision: 1 });
    expect(await kv.changes(0, 2)).toEqual([
      { revision: 1, puts: [put('k', 'v')], deletes: [] },
      { revision: 2, puts: [put('a', 'x')], deletes: [] },
    ]);
    await kv.close();
  });

  test('a database of a later format is refused and not changed', async () => {
    await sql(server.url, 'CREATE SCHEMA later; CREATE TABLE later.head AS SELECT 99 AS format');
    await refused(open('later'), 'format.unknown_version');
    expect((await sql(server.url, "SELECT FROM pg_proc WHERE pronamespace = 'later'::regnamespace")).rowCount).toBe(0);
  });

  test('commits of one batch that depend on each other have the same results as in memory', async () => {
    const outcomeIn = async (kv: Kv) => {
      const results = await Promise.all(dependentCommits(1).map((commit) => kv.commit(commit)));
      const outcome = { results, changes: await kv.changes(0, 1000), entries: await everything(kv) };
      await kv.close();
      return outcome;
    };
    expect(await outcomeIn(await open())).toEqual(await outcomeIn(new MemoryKv({ random: seededRandom(1) })));
  });

  test('the change log has revisions and values of every length', async () => {
    const kv = await open('lengths');
    for (const [at, bytes] of [0, 127, 128, 16_383, 16_384, 300, 70_000].entries()) {
      const revision = 2 ** (7 * (at + 1));
      await sql(server.url, `UPDATE lengths.head SET revision = ${revision - 1}, checksum = ${revision - 1}`);
      const puts = [put('a', new Uint8Array(bytes).fill(at))];
      expect(await kv.commit({ put: puts })).toEqual({ committed: true, revision });
      expect(await kv.changes(revision - 1, 1)).toEqual([{ revision, puts, deletes: [] }]);
    }
    await kv.close();
  });

  test('a commit that cannot get the lock is refused and has no effect', async () => {
    const kv = await openPostgresKv({ url, schema: 'locked', callTimeoutMs: 3_000 });
    const holder = new pg.Client(server.url);
    await holder.connect();
    await holder.query('BEGIN; SELECT FROM locked.head FOR UPDATE');
    await refused(kv.commit({ put: [put('a', '1')] }), 'busy');
    await holder.end();
    expect(await putOne(kv, 'b')).toBe(1);
    await kv.close();
  });

  test('a failover loses no acknowledged commit, and the next calls find the new primary', async () => {
    const pair = await startPostgresPair();
    const both = bothServers(pair.primary.url, pair.standby.port);
    const kv = await openPostgresKv({ url: both, callTimeoutMs: 1_000, failoverWaitMs: 2_000 });
    const { incarnation } = await kv.status();
    let [asked, acknowledged, isOver] = [0, 0, false];
    const write = async () => {
      while (!isOver) {
        asked += 1;
        const result = await kv.commit({ put: [put('register', String(asked))] }).catch(() => undefined);
        if (result?.committed === true) acknowledged = asked;
        else await systemClock.sleep(20);
      }
    };
    const writing = write();
    await until(() => acknowledged > 20);
    const failedMs = systemClock.monotonicMs();
    await pair.failOver();
    const least = acknowledged;
    await until(() => acknowledged > least);
    expect(systemClock.monotonicMs() - failedMs).toBeGreaterThanOrEqual(2_000);
    isOver = true;
    await writing;
    const { value } = (await kv.get(utf8('register'))) ?? {};
    expect(Number(Buffer.from(value ?? []).toString())).toBeGreaterThanOrEqual(acknowledged);
    expect((await kv.status()).incarnation).not.toBe(incarnation);
    expect((await kv.changes(0, 10_000)).map(({ revision }) => revision)).toEqual(
      Array.from({ length: (await kv.status()).revision }, (_, at) => at + 1),
    );
    await kv.close();
    await pair.stop();
  });

  test('without its standby a commit has an unknown outcome; a standby is never used as primary', async () => {
    const pair = await startPostgresPair();
    const kv = await openPostgresKv({ url: pair.primary.url, callTimeoutMs: 2_000 });
    await kv.commit({ put: [put('a', '1')] });
    await pair.standby.stop();
    await refused(kv.commit({ put: [put('a', '2')] }), 'kv.unknown_outcome');
    // a new session starts with a commit that must be confirmed; on a slow machine, the call waits for the old one
    await expect(kv.get(utf8('a'))).rejects.toMatchObject({ code: expect.stringMatching(/^(kv.unreachable|busy)$/) });
    await pair.restartStandby();
    await until(() =>
      kv.get(utf8('a')).then(
        () => true,
        () => false,
      ),
    );
    await refused(openPostgresKv({ url: pair.standby.url }), 'kv.unreachable');
    await kv.close();
    await pair.stop();
  });

  test('even a commit that changes nothing is unconfirmed if its wait for the standby is cancelled', async () => {
    const pair = await startPostgresPair();
    const kv = await openPostgresKv({ url: pair.primary.url, callTimeoutMs: 60_000 });
    await pair.standby.stop();
    const committing = refused(kv.commit({ expect: [{ kind: 'absent', key: utf8('a') }] }), 'kv.unknown_outcome');
    const cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    await Promise.all([committing, until(async () => (await sql(pair.primary.url, cancel)).rowCount !== 0)]);
    await kv.close();
    await pair.stop();
  });

  test('errors say what is wrong', async () => {
    await refused(openPostgresKv({ url: 'postgres://127.0.0.1:1/x', callTimeoutMs: 1_000 }), 'kv.unreachable');
    await refused(openPostgresKv({ url: `${server.url}?sslmode=verify-full` }), 'kv.unreachable'); // its certificate
    await refused(openPostgresKv({ url: server.url.replace(/:[^:@]*@/, ':wrong@') }), 'access.denied');
    await refused(openPostgresKv({ url: server.url.replace(/postgres$/, 'missing') }), 'not_found');
    await refused(openPostgresKv({ url: 'mysql://127.0.0.1/x' }), 'request.invalid');
  });
});

async function sql(url: string, text: string): Promise<pg.QueryResult> {
  const client = new pg.Client(url);
  await client.connect();
  const result = await client.query(text);
  await client.end();
  return result;
}

/** Returns commits on so few keys that most of them depend on those before them. */
function dependentCommits(seed: number): Commit[] {
  const random = seededRandom(seed);
  const entry = () => put(pick(random, ['a', 'b', 'c']), pick(random, ['', '1']));
  const expectation = (): Expectation =>
    pick<Expectation>(random, [
      { kind: 'value', ...entry() },
      { kind: 'value', ...entry() },
      { kind: 'absent', key: entry().key },
      { kind: 'empty-range', from: entry().key, to: entry().key },
    ]);
  return Array.from({ length: 600 }, () => ({
    expect: Array.from({ length: random.integer(3) }, expectation),
    ...pick(random, [{ put: [entry()] }, { put: [entry()], delete: [utf8('d')] }, { delete: [entry().key] }, {}]),
  }));
}

function bothServers(url: string, otherPort: number): string {
  return url.replace(/@([^/]+)/, `@$1,127.0.0.1:${otherPort}`);
}

async function until(isTrue: () => boolean | Promise<boolean>): Promise<void> {
  for (let attempt = 0; attempt < 3_000; attempt++) {
    if (await isTrue()) return;
    await systemClock.sleep(20);
  }
  throw new Error('it did not happen within a minute');
}
