import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { testCertificate } from '../../../../test/support/test-certificate.ts';
import type { RunningCacheServer } from '../../../../tools/engines/cache-server.ts';
import { startRedis, startRedisCluster, startSentinel, whyNoRedis } from '../../../../tools/engines/redis.ts';
import { utf8 } from '../../../base/bytes.ts';
import { nameBlock } from '../../../contracts/storage/block-name.ts';
import { keyOfPart } from '../cache-servers.ts';
import { openTier, partsConformance, tierConformance } from '../cache-tier.conformance.ts';
import type { CacheTier, CacheTierOptions } from '../cache-tier.ts';
import { RedisServers, type RedisServersOptions } from './redis-servers.ts';

const missing = whyNoRedis();
if (missing !== undefined) test.skip(`redis: skipped: ${missing}`);

const bytes = utf8('a block');
const name = nameBlock([bytes]);
const patience = { timeout: 60_000 };

describe.skipIf(missing !== undefined)('redis', () => {
  const opened: CacheTier[] = [];
  afterEach(async () => {
    for (const cache of opened.splice(0)) await cache.close();
  });

  /** Resolves when the servers answer. */
  async function open(
    ports: readonly number[],
    servers: Partial<RedisServersOptions> = {},
    options: Partial<CacheTierOptions> = {},
  ): Promise<CacheTier> {
    const addresses = ports.map((port) => ({ host: '127.0.0.1', port }));
    const client = new RedisServers({ addresses, mode: 'single', ttlSeconds: 3600, ...servers });
    await expect.poll(() => client.probe(name, {}).then(() => 'ready', String), patience).toBe('ready');
    const cache = openTier(client, { name: 'redis', ...options });
    opened.push(cache);
    return cache;
  }

  describe('one server', () => {
    let redis: RunningCacheServer;
    beforeAll(async () => {
      redis = await startRedis();
    });
    afterAll(() => redis.stop());

    const openEmpty = async () => {
      await redis.restart();
      return { cache: await open([redis.port]), dispose: async () => undefined };
    };
    tierConformance('a Redis server', openEmpty);
    partsConformance('a Redis server', openEmpty);

    test('pinned entries have no expiry, others have', async () => {
      const { cache } = await openEmpty();
      const other = utf8('another block');
      await cache.put(name, bytes, { isPinned: true });
      await cache.put(nameBlock([other]), other);
      const info = await withClient(redis.port, (client) => client.info('keyspace'));
      expect(info).toContain('keys=2,expires=1');
    });

    test('a killed server causes misses, and is used again after its restart', async () => {
      const cache = await open([redis.port]);
      await cache.put(name, bytes);
      await redis.kill();
      expect(await cache.get(name)).toBeUndefined();
      await cache.put(name, bytes);
      expect(cache.offline).toMatchObject([{ server: `127.0.0.1:${redis.port}` }]);
      await expect(cache.delete(name, { mustSucceed: true })).rejects.toMatchObject({ code: 'cache.unreachable' });
      await redis.restart();
      await expect.poll(() => cache.offline, patience).toEqual([]);
      await cache.put(name, bytes);
      expect(await cache.get(name)).toEqual(Buffer.from(bytes));
    });

    test('a frozen server is not asked again until it answers', async () => {
      const cache = await open([redis.port], {}, { timeoutMs: 500 });
      redis.signal('SIGSTOP');
      expect(await cache.get(name)).toBeUndefined();
      expect(await cache.get(name)).toBeUndefined();
      expect(cache.usage().failures).toBe(1);
      redis.signal('SIGCONT');
      await expect.poll(() => cache.offline, patience).toEqual([]);
    });

    test('a key of another type is deleted', async () => {
      const cache = await open([redis.port]);
      const key = keyOfPart({ block: name, number: 0 });
      await withClient(redis.port, (client) => client.del(key).then(() => client.lpush(key, 'a list')));
      expect(await cache.get(name)).toBeUndefined();
      await cache.put(name, bytes);
      expect(await cache.get(name)).toEqual(Buffer.from(bytes));
    });

    test('a value that is too large to be an entry is deleted', async () => {
      const cache = await open([redis.port]);
      const key = keyOfPart({ block: name, number: 0 });
      await withClient(redis.port, (client) => client.set(key, Buffer.alloc(17 * 2 ** 20)));
      expect(await cache.get(name)).toBeUndefined();
      expect(await withClient(redis.port, (client) => client.exists(key))).toBe(0);
    });

    test('bytes that do not match the name of the block are deleted, not returned', async () => {
      const cache = await open([redis.port]);
      const part = { block: name, number: 0 };
      const other = new RedisServers({
        addresses: [{ host: '127.0.0.1', port: redis.port }],
        mode: 'single',
        ttlSeconds: 3600,
      });
      await expect
        .poll(
          () => other.set(part, utf8('a lie'.repeat(20)), { isPinned: true }).then(() => 'stored', String),
          patience,
        )
        .toBe('stored');
      expect(await cache.get(name)).toBeUndefined();
      expect(await other.get(part)).toBeUndefined();
      expect(cache.usage()).toEqual({ hits: 0, misses: 1, failures: 1 });
      other.close();
    });
  });

  test('logs in as a user with few permissions, over TLS', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-redis-tls-'));
    const [cert, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
    await writeFile(cert, testCertificate.cert);
    await writeFile(key, testCertificate.key);
    const allowed = ['+get', '+set', '+del', '+exists'];
    const redis = await startRedis(
      ...['--tls-cert-file', cert, '--tls-key-file', key, '--tls-auth-clients', 'no'],
      ...['--user', 'cache', 'on', '>secret', '~copyset:*', ...allowed, '--user', 'default', 'off'],
    );
    try {
      const tls = { ca: Buffer.from(testCertificate.cert) };
      const cache = await open([redis.port], { username: 'cache', password: 'secret', tls });
      await cache.put(name, bytes);
      expect(await cache.get(name)).toEqual(Buffer.from(bytes));
    } finally {
      await redis.stop();
      await rm(folder, { recursive: true });
    }
  });

  test('a server that rejects writes still serves reads, and says why', async () => {
    const primary = await startRedis('--maxmemory', '3mb', '--maxmemory-policy', 'noeviction');
    const replica = await startRedis('--replicaof', '127.0.0.1', `${primary.port}`, '--repl-diskless-sync-delay', '0');
    try {
      const [writer, reader] = [await open([primary.port]), await open([replica.port])];
      await writer.put(name, bytes);
      await expect.poll(() => reader.get(name), patience).toEqual(Buffer.from(bytes));
      await reader.check();
      expect(reader.offline).toEqual([]);
      expect(reader.readOnly).toMatchObject([{ reason: expect.stringContaining('This is a replica') as unknown }]);
      const large = { name: nameBlock([utf8('large')]), bytes: new Uint8Array(2 ** 22) };
      await writer.put(large.name, large.bytes);
      expect(writer.readOnly).toMatchObject([{ reason: expect.stringContaining('Redis is full') as unknown }]);
      const pinned = writer.put(large.name, large.bytes, { isPinned: true, mustSucceed: true });
      await expect(pinned).rejects.toMatchObject({ code: 'read_only' });
      await writer.delete(large.name, { blockBytes: large.bytes.byteLength });
      await writer.check();
      expect(writer.readOnly).toEqual([]);
    } finally {
      for (const server of [replica, primary]) await server.stop();
    }
  });

  test('says that the password is wrong', async () => {
    const redis = await startRedis('--requirepass', 'secret');
    const addresses = [{ host: '127.0.0.1', port: redis.port }];
    const servers = new RedisServers({ addresses, mode: 'single', password: 'wrong', ttlSeconds: 3600 });
    try {
      const problem = () => servers.probe(name, {}).then(() => 'ready', String);
      await expect.poll(problem, patience).toContain('WRONGPASS');
    } finally {
      servers.close();
      await redis.stop();
    }
  });

  test('Sentinel: reads from a replica while it answers, and follows a failover', async () => {
    const primary = await startRedis();
    const replica = await startRedis('--replicaof', '127.0.0.1', `${primary.port}`, '--repl-diskless-sync-delay', '0');
    const sentinel = await startSentinel(primary.port);
    try {
      const mode = { sentinelMaster: 'main' };
      const cache = await open([1, sentinel.port], { mode, readReplicas: true }, { timeoutMs: 500 });
      const isCached = async () => {
        await cache.put(name, bytes);
        return (await cache.get(name)) !== undefined;
      };
      await expect.poll(isCached, patience).toBe(true);
      await expect.poll(() => isCached().then(() => countReads(replica.port)), patience).toBeGreaterThan(0);
      replica.signal('SIGSTOP');
      await expect.poll(isCached, patience).toBe(true);
      replica.signal('SIGCONT');
      await primary.kill();
      await expect.poll(isCached, patience).toBe(true);
    } finally {
      for (const server of [sentinel, replica, primary]) await server.stop();
    }
  });

  describe('a cluster', () => {
    let nodes: readonly RunningCacheServer[] = [];
    beforeAll(async () => {
      nodes = await startRedisCluster();
    });
    afterAll(async () => {
      for (const node of nodes) await node.stop();
    });

    const openEmpty = async () => {
      for (const { port } of nodes) await withClient(port, (client) => client.flushall());
      return {
        cache: await open(
          nodes.map(({ port }) => port),
          { mode: 'cluster' },
        ),
        dispose: async () => undefined,
      };
    };
    tierConformance('Redis Cluster', openEmpty);
    partsConformance('Redis Cluster', openEmpty);

    test('follows a slot while it moves to another node, and afterwards', async () => {
      const { cache } = await openEmpty();
      const call = (port: number, ...words: (string | number)[]) =>
        withClient(port, (client) => client.call('cluster', ...words));
      const ports = nodes.map(({ port }) => port);
      const slot = Number(await call(ports[0] as number, 'keyslot', keyOfPart({ block: name, number: 0 })));
      const slotRanges = (await call(ports[0] as number, 'slots')) as [number, number, [string, number]][];
      const from = slotRanges.find(([first, last]) => first <= slot && slot <= last)?.[2][1] as number;
      const to = ports.find((port) => port !== from) as number;
      const [fromId, toId] = [String(await call(from, 'myid')), String(await call(to, 'myid'))];
      await call(to, 'setslot', slot, 'importing', fromId);
      await call(from, 'setslot', slot, 'migrating', toId);
      await cache.put(name, bytes);
      expect([await cache.get(name), await call(to, 'countkeysinslot', slot)]).toEqual([Buffer.from(bytes), 1]);
      for (const port of new Set([to, from, ...ports])) await call(port, 'setslot', slot, 'node', toId);
      expect([await cache.get(name), cache.usage().failures]).toEqual([Buffer.from(bytes), 0]);
    });

    test('a killed node causes misses only for its own blocks, and is used again after its restart', async () => {
      const cache = await open(
        nodes.map(({ port }) => port),
        { mode: 'cluster' },
      );
      const blocks = Array.from({ length: 40 }, (_, number) => utf8(`block ${number}`));
      const countCached = async () => {
        const found = blocks.map(async (block) => {
          const blockName = nameBlock([block]);
          await cache.put(blockName, block);
          return cache.get(blockName);
        });
        return (await Promise.all(found)).filter((block) => block !== undefined).length;
      };
      expect(await countCached()).toBe(blocks.length);
      const killed = nodes[1] as RunningCacheServer;
      await killed.kill();
      await countCached();
      expect(cache.offline).toMatchObject([{ server: `127.0.0.1:${killed.port}` }]);
      expect(await countCached()).toBeGreaterThan(0);
      await killed.restart();
      await expect.poll(countCached, patience).toBe(blocks.length);
    });
  });
});

async function withClient<T>(port: number, use: (client: Redis) => Promise<T>): Promise<T> {
  const client = new Redis({ port, host: '127.0.0.1' });
  try {
    return await use(client);
  } finally {
    client.disconnect();
  }
}

/** How many GET commands the server received. */
async function countReads(port: number): Promise<number> {
  const stats = await withClient(port, (client) => client.info('commandstats'));
  return Number(/cmdstat_get:calls=(\d+)/.exec(stats)?.[1] ?? 0);
}
