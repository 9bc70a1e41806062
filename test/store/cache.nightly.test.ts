/** The whole store with a Redis tier: it serves reads, and no request fails when it is killed, frozen or restarted. */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { seededRandom } from '../../src/base/random.ts';
import { partBytes } from '../../src/store/cache/cache-servers.ts';
import type { RunningCacheServer } from '../../tools/engines/cache-server.ts';
import { startRedis, whyNoRedis } from '../../tools/engines/redis.ts';
import { remedyByHand } from '../support/advice.ts';
import { S3Client } from '../support/client.ts';
import { type DevProcess, launchDev, whenReady } from '../support/dev-process.ts';
import { issueCodesIn } from '../support/exported-issues.ts';
import { runHere } from '../support/run-command.ts';

const missing = whyNoRedis();
if (missing !== undefined) test.skip(`redis: skipped: ${missing}`);

/** Otherwise, reads would be served from the page cache of the volumes. */
const withoutKoffi = new URL('../support/without-koffi.mjs', import.meta.url).href;
const under = ['env', `NODE_OPTIONS=--import=${withoutKoffi}`];
const objects = Array.from({ length: 8 }, (_, number) => seededRandom(number).bytes(1_500_000));
const objectBytes = objects.reduce((sum, { byteLength }) => sum + byteLength, 0);
const patience = { timeout: 60_000, interval: 250 };

describe.skipIf(missing !== undefined)('a store with a Redis tier', () => {
  let folder: string;
  let redis: RunningCacheServer;
  let dev: DevProcess;

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-cache-'));
    redis = await startRedis();
    dev = await whenReady(launchDev(folder, ['--cache', `redis://127.0.0.1:${redis.port}?timeout=30s`], { under }));
    using client = new S3Client(dev.ready);
    await client.createBucket('bucket');
    for (const [number, bytes] of objects.entries()) await client.put('bucket', `${number}`, bytes);
  });
  afterEach(async () => {
    await dev.end();
    await redis.stop();
    await rm(folder, { recursive: true });
  });

  /** Every object must be intact. */
  async function readAll(): Promise<void> {
    using client = new S3Client(dev.ready);
    await Promise.all(
      objects.map(async (bytes, number) => {
        const found = await client.get('bucket', `${number}`);
        expect(found?.status).toBe(200);
        expect(found?.body.equals(bytes)).toBe(true);
      }),
    );
  }

  async function metric(name: string): Promise<number> {
    const text = await (await fetch(`${dev.ready.metrics}/metrics`)).text();
    return Number(new RegExp(`^copyset_cache_tier_${name}\\{.*\\} (\\S+)$`, 'm').exec(text)?.[1] ?? 0);
  }

  /** Reads all objects and returns the bytes that Redis served. */
  async function bytesFromRedis(): Promise<number> {
    const before = await metric('hit_bytes_total');
    await readAll();
    return (await metric('hit_bytes_total')) - before;
  }

  async function inRedis<T>(use: (client: Redis) => Promise<T>): Promise<T> {
    const client = new Redis({ host: '127.0.0.1', port: redis.port });
    try {
      return await use(client);
    } finally {
      client.disconnect();
    }
  }

  const countEntries = () => inRedis((client) => client.dbsize());
  const allEntries = objects.length * Math.ceil(1_500_000 / partBytes);

  /** The lines that a successful run prints. */
  async function warmup(...options: readonly string[]) {
    const run = await runHere('warmup', 's3://bucket', '--dir', folder, '--json', ...options);
    expect(run).toMatchObject({ code: 0, err: '' });
    return run.out
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line));
  }

  test('`warmup` loads the objects into Redis', async () => {
    const lines = await warmup();
    const tier = { tier: `redis://127.0.0.1:${redis.port}`, bytes: objectBytes, cachedBytes: objectBytes };
    expect(lines.slice(-2)).toMatchObject([{ state: 'done', objects: objects.length, bytes: objectBytes }, tier]);
    expect(await countEntries()).toBe(allEntries);
    expect(await bytesFromRedis()).toBe(objectBytes);
    expect(await runHere('warmup', 's3://bucket/missing', '--dir', folder)).toMatchObject({ code: 2 });
    const one = await runHere('warmup', 's3://bucket/0', '--dir', folder, '--json', '--check');
    expect(one).toMatchObject({ code: 0, out: expect.stringContaining('"cachedBytes":1500000') as unknown });
  });

  test('`warmup` also loads what is in the page cache, and changes the other tiers if one fails', async () => {
    await dev.end();
    const tiers = `redis://127.0.0.1:1,redis://127.0.0.1:${redis.port}`;
    dev = await whenReady(launchDev(folder, ['--cache', tiers]));
    await readAll(); // verified now, so the next reads come from the page cache
    await inRedis((client) => client.flushall());
    const run = (...options: readonly string[]) => runHere('warmup', 's3://bucket', '--dir', folder, ...options);
    const failed = { code: 3, out: expect.stringContaining('redis://127.0.0.1:1: ') as unknown };
    expect(await run()).toMatchObject(failed);
    expect(await countEntries()).toBe(allEntries);
    const { out } = await run('--check', '--json');
    expect(out).toContain(JSON.stringify({ tier: 'redis://127.0.0.1:1', bytes: objectBytes, cachedBytes: 0 }));
    expect(out).toContain(`"bytes":${objectBytes},"cachedBytes":${objectBytes}`);
    expect(await run('--evict')).toMatchObject(failed);
    expect(await countEntries()).toBe(0);
  });

  test('`warmup --pin` fails if Redis is full', async () => {
    await inRedis((client) => client.config('SET', 'maxmemory', '3mb'));
    const run = await runHere('warmup', 's3://bucket', '--dir', folder, '--pin');
    expect(run).toMatchObject({ code: 3, out: expect.stringContaining('Redis is full') as unknown });
  });

  test('a range comes from Redis, after `warmup --pin` and until `--evict`', async () => {
    const tier = `redis://127.0.0.1:${redis.port}`;
    const readRange = async () => {
      using client = new S3Client(dev.ready);
      const before = await metric('hit_bytes_total');
      const headers = [['range', 'bytes=600000-600099']] as const;
      const { status, body } = await client.ask({ method: 'GET', target: '/bucket/0', headers });
      expect(status).toBe(206);
      expect(body.equals(objects[0]?.subarray(600_000, 600_100) as Uint8Array)).toBe(true);
      return (await metric('hit_bytes_total')) - before;
    };
    expect((await warmup('--check')).at(-1)).toEqual({ tier, bytes: objectBytes, cachedBytes: 0 });
    expect((await warmup('--pin')).at(-1)).toEqual({ tier, bytes: objectBytes, cachedBytes: objectBytes });
    expect(await readRange()).toBe(partBytes);
    expect((await warmup('--evict')).at(-1)).toEqual({ tier, bytes: objectBytes, cachedBytes: 0 });
    expect(await readRange()).toBe(0);
  });

  test.each(['--evict', '--check'])('`warmup %s` fails if Redis does not answer', async (option) => {
    await redis.kill();
    const run = await runHere('warmup', 's3://bucket', '--dir', folder, '--json', option);
    expect(run.code).toBe(3);
    expect(run.out).toContain('cache.unreachable');
  });

  test('`status` and `doctor` say why Redis is not used', async () => {
    const tier = `redis://127.0.0.1:${redis.port}`;
    const showStatus = async () => JSON.parse((await runHere('status', '--dir', folder, '--json')).out).cacheTiers;
    const diagnose = async (...options: readonly string[]) => {
      const { out } = await runHere('doctor', '--dir', folder, '--json', ...options);
      const found = out.trimEnd().split('\n');
      return found.map((line) => JSON.parse(line)).filter(({ check }) => check === 'cache');
    };
    expect(await showStatus()).toMatchObject([{ tier, offline: [] }]);
    expect(await diagnose('--cache', tier)).toMatchObject([{ state: 'ok' }]);
    await inRedis((client) => client.config('SET', 'min-replicas-to-write', '1'));
    const fix = expect.stringContaining('fewer replicas') as unknown;
    expect(await showStatus()).toMatchObject([{ tier, offline: [], readOnly: [{ reason: fix }] }]);
    expect(await diagnose()).toMatchObject([{ state: 'warning', fix }]);
    await inRedis((client) => client.config('SET', 'min-replicas-to-write', '0', 'requirepass', '5%:@/?'));
    expect(await diagnose('--cache', tier.replace('//', '//:5%25:%40%2F%3F@'))).toMatchObject([{ state: 'ok' }]);
    await redis.kill();
    expect(await showStatus()).toMatchObject([
      { tier, offline: [{ reason: expect.stringContaining('ECONNREFUSED') }] },
    ]);
    for (const options of [[], ['--cache', tier]]) {
      const offline = { state: 'warning', fix: expect.stringContaining('`cache`') as unknown };
      expect(await diagnose(...options)).toMatchObject([offline]);
    }
  });

  test('repeated reads come from Redis, also after it was killed and restarted, and none fails', async () => {
    expect(await bytesFromRedis()).toBe(0);
    await expect.poll(bytesFromRedis, patience).toBe(objectBytes);
    let isDone = false;
    const reading = (async () => {
      for (; !isDone; await sleep(500)) await readAll();
    })();
    await redis.kill();
    const issues = async () => issueCodesIn(await (await fetch(`${dev.ready.metrics}/metrics`)).text());
    await expect.poll(issues, patience).toContain('cache.failed');
    await readAll();
    await remedyByHand('cache.failed', folder, () => redis.restart());
    await expect.poll(issues, patience).not.toContain('cache.failed');
    isDone = true;
    await reading;
    await expect.poll(bytesFromRedis, patience).toBe(objectBytes);
  });
});
