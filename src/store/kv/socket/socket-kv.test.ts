import { mkdtemp, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test, vi } from 'vitest';
import { raceAbort } from '../../../base/async/abort.ts';
import { utf8 } from '../../../base/bytes.ts';
import { seededRandom } from '../../../base/random.ts';
import { put, putOne, refused } from '../conformance/support.conformance.ts';
import { kvConformance } from '../kv.conformance.ts';
import { type Kv, withCommit } from '../kv.ts';
import { MemoryKv } from '../memory/memory-kv.ts';
import { serveKv } from './serve-kv.ts';
import { openSocketKv } from './socket-kv.ts';

const directory = await mkdtemp(join(tmpdir(), 'copyset-kv-'));
const servers: { close(): Promise<void> }[] = [];
const paths = new WeakMap<Kv, string>();

afterAll(async () => {
  await Promise.all(servers.map((server) => server.close()));
  await rm(directory, { recursive: true });
});

async function serve(kv: Kv, path = join(directory, `${servers.length}.sock`)) {
  const server = await serveKv(kv, path);
  servers.push(server);
  return { server, path };
}

async function connect(path: string): Promise<Kv> {
  const kv = await openSocketKv(path);
  paths.set(kv, path);
  return kv;
}

const newStore = () => new MemoryKv({ random: seededRandom(1) });

kvConformance('a Unix socket', async () => connect((await serve(newStore())).path), {
  dense: true,
  runs: 10,
  reopen: (closed) => connect(paths.get(closed) as string),
});

test('a lost connection leaves commits unknown and fails reads, until the server is back', async () => {
  const store = newStore();
  const committed = Promise.withResolvers<void>();
  const neverAnswers = withCommit(store, async (commit, options) => {
    await store.commit(commit);
    committed.resolve();
    return raceAbort(new Promise(() => undefined), options?.signal);
  });
  const { server, path } = await serve(neverAnswers);
  const kv = await connect(path);
  const commit = refused(kv.commit({ put: [put('a', '1')] }), 'kv.unknown_outcome');
  await committed.promise;
  await server.close();
  await commit;
  await refused(kv.get(utf8('a')), 'kv.unreachable');
  await refused(openSocketKv(path), 'kv.unreachable');
  await serve(store, path);
  expect(await vi.waitFor(() => kv.get(utf8('a')), 10_000)).toMatchObject({ value: utf8('1') });
  expect(await putOne(kv, 'b')).toBe(2);
  await kv.close();
});

test('only the owner can use the socket, and only one server', async () => {
  const { path } = await serve(newStore());
  expect((await stat(path)).mode & 0o777).toBe(0o600);
  await refused(serveKv(newStore(), path), 'already_exists');
  await (await connect(path)).close();
});
