import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { testCertificate } from '../../../../test/support/test-certificate.ts';
import type { RunningCacheServer } from '../../../../tools/engines/cache-server.ts';
import { startMemcached, whyNoMemcached } from '../../../../tools/engines/memcached.ts';
import { utf8 } from '../../../base/bytes.ts';
import { type BlockName, nameBlock } from '../../../contracts/storage/block-name.ts';
import { partBytes } from '../cache-servers.ts';
import { openTier, partsConformance, tierConformance } from '../cache-tier.conformance.ts';
import type { CacheTier, CacheTierOptions } from '../cache-tier.ts';
import { MemcachedServers } from './memcached-servers.ts';

const missing = whyNoMemcached();
if (missing !== undefined) test.skip(`memcached: skipped: ${missing}`);

describe.skipIf(missing !== undefined)('memcached', () => {
  let running: RunningCacheServer[] = [];
  const opened: CacheTier[] = [];
  beforeAll(async () => {
    running = [await startMemcached(), await startMemcached()];
  });
  afterEach(async () => {
    for (const cache of opened.splice(0)) await cache.close();
    for (const server of running) await server.restart();
  });
  afterAll(async () => {
    for (const server of running) await server.stop();
  });

  function open(options: Partial<CacheTierOptions> = {}): CacheTier {
    const addresses = running.map(({ port }) => ({ host: '127.0.0.1', port }));
    const servers = new MemcachedServers({ servers: addresses, ttlSeconds: 3600 });
    const cache = openTier(servers, { name: 'memcached', ...options });
    opened.push(cache);
    return cache;
  }

  const openEmpty = async () => ({ cache: open(), dispose: async () => undefined });
  tierConformance('two Memcached servers', openEmpty);
  partsConformance('two Memcached servers', openEmpty);

  /** Blocks on both servers. */
  async function fill(cache: CacheTier): Promise<readonly BlockName[]> {
    const blocks = Array.from({ length: 40 }, (_, number) => utf8(`block ${number}`));
    const names = blocks.map((bytes) => nameBlock([bytes]));
    for (const [at, name] of names.entries()) await cache.put(name, blocks[at] as Uint8Array);
    return names;
  }

  async function countHits(cache: CacheTier, names: readonly BlockName[]): Promise<number> {
    const found = await Promise.all(names.map((name) => cache.get(name)));
    return found.filter((bytes) => bytes !== undefined).length;
  }

  test('a killed server causes misses only for its own blocks, and is used again after its restart', async () => {
    const cache = open();
    const names = await fill(cache);
    const [first] = running as [RunningCacheServer];
    await first.kill();
    const left = await countHits(cache, names);
    expect(left).toBeGreaterThan(0);
    expect(left).toBeLessThan(names.length);
    expect(cache.offline).toMatchObject([{ server: `127.0.0.1:${first.port}` }]);
    await first.restart();
    await expect.poll(() => cache.offline, { timeout: 30_000 }).toEqual([]);
    await fill(cache);
    expect(await countHits(cache, names)).toBe(names.length);
  });

  test('a frozen server is not asked again until it answers, and keeps its blocks', async () => {
    const cache = open({ timeoutMs: 1000 });
    const names = await fill(cache);
    const [first] = running as [RunningCacheServer];
    first.signal('SIGSTOP');
    expect(await countHits(cache, names)).toBeLessThan(names.length);
    const { failures } = cache.usage();
    expect(await countHits(cache, names)).toBeLessThan(names.length);
    expect(cache.usage().failures).toBe(failures);
    first.signal('SIGCONT');
    await expect.poll(() => cache.offline, { timeout: 30_000 }).toEqual([]);
    await expect.poll(() => countHits(cache, names), { timeout: 30_000 }).toBe(names.length);
  });

  test('connects over TLS', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-memcached-tls-'));
    const [cert, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
    await writeFile(cert, testCertificate.cert);
    await writeFile(key, testCertificate.key);
    const server = await startMemcached('-Z', '-o', `ssl_chain_cert=${cert},ssl_key=${key}`);
    try {
      const tls = { ca: Buffer.from(testCertificate.cert) };
      const addresses = [{ host: '127.0.0.1', port: server.port }];
      const cache = open({ servers: new MemcachedServers({ servers: addresses, tls, ttlSeconds: 60 }) });
      const names = await fill(cache);
      expect(await countHits(cache, names)).toBe(names.length);
    } finally {
      await server.stop();
      await rm(folder, { recursive: true });
    }
  });

  test('parts that Memcached rejects as too large are not cached, and are no failure', async () => {
    const server = await startMemcached('-I', '256k', '-o', 'slab_chunk_max=131072');
    const addresses = [{ host: '127.0.0.1', port: server.port }];
    const cache = open({ servers: new MemcachedServers({ servers: addresses, ttlSeconds: 60 }) });
    const bytes = new Uint8Array(partBytes);
    const name = nameBlock([bytes]);
    await cache.put(name, bytes);
    expect(await cache.get(name)).toBeUndefined();
    expect(cache.usage()).toEqual({ hits: 0, misses: 1, failures: 0 });
    await server.stop();
  });
});
