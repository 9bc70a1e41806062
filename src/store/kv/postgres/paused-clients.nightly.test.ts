/** A client that is paused or cut off must not block the other clients of the database. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { PostgresRelay } from '../../../../test/support/postgres-relay.ts';
import { kill } from '../../../../tools/engines/child.ts';
import { type LocalPostgres, startLocalPostgres } from '../../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../../tools/engines/postgres.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { systemRandom } from '../../../base/random.ts';
import { numberOf, put, putOne } from '../conformance/support.conformance.ts';
import type { Kv } from '../kv.ts';
import { openPostgresKv, type PostgresKvOptions } from './postgres-kv.ts';

const missing = whyNoPostgres();
if (missing !== undefined) test.skip(`paused clients of PostgreSQL: skipped: ${missing}`);

/** The timeouts of a client that is going to be paused are so long that they cannot release its locks. */
const patientMs = 600_000;

const writerProgram = `
  import { openPostgresKv } from ${JSON.stringify(new URL('postgres-kv.ts', import.meta.url).href)};
  const kv = await openPostgresKv({ url: process.argv[1], schema: 'paused', callTimeoutMs: ${patientMs} });
  console.log('ready');
  for (let count = 1; ; count++) {
    const { revision } = await kv.commit({ put: [{ key: Buffer.from('count'), value: Buffer.from(String(count)) }] });
    if (count % 4 === 0) await kv.trim(revision);
  }`;

describe.skipIf(missing !== undefined)('paused clients of PostgreSQL', () => {
  let directory: string;
  let server: LocalPostgres;

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'copyset-postgres-'));
    server = await startLocalPostgres({ directory, settings: ['fsync=off'] });
  });

  afterAll(async () => {
    await server.stop();
    await rm(directory, { recursive: true });
  });

  async function open(options: Partial<PostgresKvOptions>): Promise<Kv> {
    const kv = await openPostgresKv({ url: server.url, ...options });
    onTestFinished(() => kv.close());
    return kv;
  }

  test('a process that is paused at random moments never blocks the commits of another', async () => {
    const kv = await open({ schema: 'paused' });
    const child = spawn(process.execPath, ['--input-type=module', '-e', writerProgram, server.url], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    onTestFinished(() => kill(child));
    await once(child.stdout, 'data');
    const count = async () => numberOf(await kv.get(utf8('count')));
    for (let pause = 0; pause < 100; pause++) {
      await expect.poll(count, { interval: 1 }).toBeGreaterThan(await count());
      await systemClock.sleep(systemRandom.integer(5));
      child.kill('SIGSTOP');
      for (let commit = 0; commit < 3; commit++) await kv.trim(await putOne(kv, 'other'));
      child.kill('SIGCONT');
    }
  });

  test.each([
    ['commit', 'commit_batch'],
    ['trim', 'SET trimmed_to'],
    ['delete of the log', 'DELETE FROM'],
  ])('a client that is cut off before the last message of its %s holds no lock', async (schema, text) => {
    using relay = await PostgresRelay.start(server.url);
    const kv = await open({ schema });
    const cutOff = await open({ schema, url: relay.url, callTimeoutMs: patientMs });
    relay.stopsAt = text;
    void putOne(cutOff, 'a')
      .then((revision) => cutOff.trim(revision))
      .catch(() => undefined);
    await expect.poll(() => relay.stopped).toBe(1);
    for (let commit = 0; commit < 10; commit++) await kv.trim(await putOne(kv, 'b'));
  });

  test('leases and small reads pass the commits and large reads that hang', async () => {
    using relay = await PostgresRelay.start(server.url);
    const kv = await open({ schema: 'lanes', url: relay.url, callTimeoutMs: patientMs });
    const page = { from: utf8('stuck'), limit: 1_000 };
    relay.stopsAt = 'commit_batch';
    void putOne(kv, 'a').catch(() => undefined);
    await expect.poll(() => relay.stopped).toBe(1);
    relay.stopsAt = 'stuck';
    for (let read = 0; read < 4; read++) void kv.range(page).catch(() => undefined);
    await expect.poll(() => relay.stopped).toBeGreaterThanOrEqual(3);
    await kv.commit({ put: [put('heartbeat', '1')], isEssential: true, isUrgent: true });
    expect((await kv.range({ ...page, from: utf8('h'), isUrgent: true })).entries).toHaveLength(1);
    expect(await kv.get(utf8('heartbeat'))).toBeDefined();
  });

  test.skipIf(process.platform !== 'linux')('a client that does not accept its results is disconnected', async () => {
    using relay = await PostgresRelay.start(server.url);
    const kv = await open({ schema: 'reading' });
    for (let at = 0; at < 32; at++) await kv.commit({ put: [put(`${at}`, new Uint8Array(kv.limits.maxValueBytes))] });
    const reader = await open({ schema: 'reading', url: relay.url, callTimeoutMs: 3_000 });
    const admin = new pg.Client(server.url);
    await admin.connect();
    onTestFinished(() => admin.end());
    const blocked = async () =>
      (await admin.query("SELECT FROM pg_stat_activity WHERE wait_event = 'ClientWrite'")).rowCount;
    relay.holdReplies();
    void reader.range({ from: utf8('0'), limit: 100 }).catch(() => undefined);
    await expect.poll(blocked).toBe(1);
    await expect.poll(blocked).toBe(0);
  });
});
