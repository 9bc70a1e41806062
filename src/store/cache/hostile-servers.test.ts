/**
 * Nothing that a cache server sends may end the process, fail a read or block it. An uncaught error fails this file.
 */
import { expect, onTestFinished, test } from 'vitest';
import { startScriptedServer } from '../../../test/support/scripted-server.ts';
import { utf8 } from '../../base/bytes.ts';
import { nameBlock } from '../../contracts/storage/block-name.ts';
import type { CacheServers } from './cache-servers.ts';
import { openTier } from './cache-tier.conformance.ts';
import { MemcachedServers } from './memcached/memcached-servers.ts';
import { RedisServers, type RedisServersOptions } from './redis/redis-servers.ts';

const bytes = utf8('a block');
const name = nameBlock([bytes]);
const bulk = (text: string | number) => `$${String(text).length}\r\n${text}\r\n`;
const slots = (first: number, last: number, port: number) =>
  `*1\r\n*3\r\n:${first}\r\n:${last}\r\n*2\r\n${bulk('127.0.0.1')}:${port}\r\n`;

/** Uses the tier in every way that reads and garbage collection do. */
async function useTier(servers: CacheServers): Promise<void> {
  const cache = openTier(servers, { timeoutMs: 50 });
  onTestFinished(() => cache.close());
  await servers.probe(name, { signal: AbortSignal.timeout(200) }).catch(() => undefined);
  expect(await cache.get(name)).toBeUndefined();
  await cache.put(name, bytes);
  await cache.purge(name);
  expect(await cache.get(name)).toBeUndefined();
}

/**
 * A Redis server that answers the commands that match `hostileTo` with `hostile`, and others as an empty server does.
 */
async function startRedis(mode: RedisServersOptions['mode'], hostileTo: RegExp, hostile: string) {
  const answer = (command: string): string => {
    if (hostileTo.test(command)) return hostile.replaceAll('PORT', String(port));
    if (/^cluster slots/i.test(command)) return slots(0, 16_383, port);
    if (/^sentinel get/i.test(command)) return `*2\r\n${bulk('127.0.0.1')}${bulk(port)}`;
    if (/^sentinel/i.test(command)) return '*0\r\n';
    if (/^(cluster )?info/i.test(command)) return bulk('cluster_state:ok');
    return /^get/i.test(command) ? '$-1\r\n' : /^(exists|del)/i.test(command) ? ':0\r\n' : '+OK\r\n';
  };
  const port = await startScriptedServer((request) => {
    const commands = request.split(/^\*\d+\r\n/m).slice(1);
    return commands.map((command) => answer(command.replaceAll(/\$\d+\r\n/g, '').replaceAll('\r\n', ' '))).join('');
  });
  return new RedisServers({ addresses: [{ host: '127.0.0.1', port }], mode, readReplicas: true, ttlSeconds: 60 });
}

const redisReplies = Object.entries({
  'two misses': '$-1\r\n$-1\r\n',
  'two values': bulk('a').repeat(2),
  'a number': ':1\r\n',
  'a list': `*1\r\n${bulk('x'.repeat(100))}`,
  'an error that names a property of every object': '-constructor\r\n',
  'a message for subscribers': `>3\r\n${bulk('subscribe')}_\r\n:1\r\n`,
  'huge arrays': '*30000000\r\n'.repeat(40),
  'deep arrays': `${'*1\r\n'.repeat(50_000)}:1\r\n`,
  'an endless array': `*999999999\r\n${':1\r\n'.repeat(300_000)}`,
  'the beginning of a huge value': '$4000000000\r\nabc',
  'a negative length': '$-7\r\n',
  'an endless line': '+'.repeat(100_000),
  HTTP: 'HTTP/1.1 400 Bad Request\r\n\r\n',
});

test.each(redisReplies)('Redis answers commands with %s', async (_, reply) => {
  await useTier(await startRedis('single', /^get/i, reply));
  await useTier(await startRedis('single', /^(set|del|exists)/i, reply));
});

test.each([
  ...redisReplies.slice(0, 7),
  ['slots without end', slots(0, 2 ** 53, 1)],
  ['an impossible port', slots(0, 16_383, 70_000)],
  ['a slot without servers', '*1\r\n*2\r\n:0\r\n:16383\r\n'],
  ['empty entries', '*2\r\n$-1\r\n$-1\r\n'],
  ['an impossible host', `*2\r\n${bulk('a\0b')}${bulk(1)}`],
])('a sentinel or cluster node answers the question for servers with %s', async (_, reply) => {
  await useTier(await startRedis('cluster', /^cluster slots/i, reply));
  await useTier(await startRedis({ sentinelMaster: 'main' }, /^sentinel/i, reply));
});

test.each(['-MOVED 1 127.0.0.1:PORT', '-ASK 1 :PORT', '-MOVED 1 127.0.0.1:70000', '-MOVED', '-MOVED __proto__ a:1'])(
  'a cluster node redirects with %s',
  async (reply) => useTier(await startRedis('cluster', /^(get|set)/i, `${reply}\r\n`)),
);

async function startMemcached(reply: string): Promise<MemcachedServers> {
  const port = await startScriptedServer((request) =>
    (request.match(/^m[gsdn]\b/gm) ?? []).map((command) => (command === 'mn' ? 'MN\r\n' : reply)).join(''),
  );
  return new MemcachedServers({ servers: [{ host: '127.0.0.1', port }], ttlSeconds: 60 });
}

test.each(
  Object.entries({
    'two misses': 'EN\r\nEN\r\n',
    'two values': 'VA 1\r\na\r\nVA 1\r\na\r\n',
    'no length': 'VA\r\n',
    'a negative length': 'VA -1\r\n',
    'the beginning of a huge value': 'VA 4000000000\r\nabc',
    'an endless line': 'x'.repeat(100_000),
  }),
)('Memcached answers with %s', async (_, reply) => useTier(await startMemcached(reply)));

test('a server that claims to have every part does not stop garbage collection', async () => {
  const cache = openTier(await startMemcached('HD\r\n'));
  onTestFinished(() => cache.close());
  expect(await cache.purge(name)).toBe(false);
});

test('a reply that nobody asked for closes the connection, so that later requests get their own replies', async () => {
  let connections = 0;
  const port = await startScriptedServer(() => 'EN\r\nHD\r\n', { onConnection: () => connections++ });
  const servers = new MemcachedServers({ servers: [{ host: '127.0.0.1', port }], ttlSeconds: 60 });
  onTestFinished(() => servers.close());
  const has = () => servers.has({ block: name, number: 0 });
  expect([await has(), await has(), connections]).toEqual([false, false, 2]);
});
