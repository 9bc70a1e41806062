import { MessageChannel } from 'node:worker_threads';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { CopysetError } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import type { PooledBuffer } from '../../base/streams/byte-source.ts';
import type { Body, ObjectStore } from '../../store/object/store.ts';
import { verbs, verbsOf } from './messages.ts';
import { type StoreServer, serveStore } from './serve-store.ts';
import { connectStore, type ThreadStore } from './thread-store.ts';

const noHeaders = { metadata: {} };
const kibibyte = 1024;

let storage: MemoryStorage;
let server: StoreServer;
let remote: ThreadStore;
let hangUp: () => void;

function connect(store: ObjectStore): void {
  const { port1, port2 } = new MessageChannel();
  server = serveStore({ ...storage.services, store }, port2);
  remote = connectStore(port1);
  hangUp = () => port1.close();
}

beforeEach(async () => {
  storage = await startMemoryStorage({ volumes: 4 });
  await storage.store.createBucket('models', { set: { blockBytes: 2 ** 20 } });
  connect(storage.store);
});
afterEach(() => hangUp());

function put(body: Body, signal?: AbortSignal) {
  return remote.store.put('models', 'key', { body, headers: noHeaders }, { signal });
}

/** Buffers in shared memory, with a record of their use. */
function sharedBody(count: number, slabBytes: number) {
  const counts = { drawn: 0, released: 0 };
  async function* buffers(): AsyncGenerator<PooledBuffer> {
    for (; counts.drawn < count;) {
      counts.drawn += 1;
      const bytes = new Uint8Array(new SharedArrayBuffer(slabBytes)).fill(counts.drawn);
      const release = () => {
        counts.released += 1;
      };
      yield { bytes, release };
    }
  }
  const seal = async () => ({ checksum: undefined });
  return {
    counts,
    body: { buffers: buffers(), declaredBytes: count * slabBytes, md5: undefined, seal } satisfies Body,
  };
}

/** A body of which nothing comes until it is broken. */
function silentBody() {
  const broken = Promise.withResolvers<never>();
  const asked = vi.fn(() => broken.promise);
  const body: Body = {
    buffers: { [Symbol.asyncIterator]: () => ({ next: asked }) },
    declaredBytes: 10,
    md5: undefined,
    seal: async () => ({ checksum: undefined }),
  };
  return { asked, body, fail: (error: CopysetError) => broken.reject(error) };
}

function failing(error: unknown): ObjectStore {
  return { ...storage.store, head: () => Promise.reject(error) };
}

test('no two services have a method of the same name', () => {
  expect(Object.values(verbsOf).flatMap(Object.keys)).toEqual(Object.keys(verbs));
});

describe('errors', () => {
  test('arrive with code, details and cause', async () => {
    const behind = new CopysetError('disk.io', 'a read failed', { cause: new RangeError('EIO') });
    const details = { what: 'object', volumes: ['a', 'b'], deleteMarker: true };
    connect(failing(new CopysetError('block.unavailable', 'no copy', { details, cause: behind })));
    const error = await remote.store.head('models', 'key').catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(CopysetError);
    expect(error).toMatchObject({ code: 'block.unavailable', kind: 'repair', message: 'no copy', details });
    const { cause } = error as CopysetError;
    expect(cause).toBeInstanceOf(CopysetError);
    expect(cause).toMatchObject({ code: 'disk.io', message: 'a read failed' });
    expect((cause as CopysetError).cause).toMatchObject({ name: 'RangeError', message: 'EIO' });
  });

  test('that are bugs keep their stack', async () => {
    connect(failing(new TypeError('x is undefined')));
    const error = await remote.store.head('models', 'key').catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({ code: 'bug', message: 'x is undefined' });
    expect((error as CopysetError).stack).toContain('toCopysetError');
    expect((error as CopysetError).cause).toMatchObject({ name: 'TypeError' });
  });

  test('of a body, or of its final check, are the error of the put', async () => {
    const { asked, body, fail } = silentBody();
    const broken = put(body);
    await expect.poll(() => asked).toHaveBeenCalled();
    const details = { s3: 'IncompleteBody' };
    fail(new CopysetError('request.aborted', 'the client went away', { details }));
    await expect(broken).rejects.toMatchObject({ code: 'request.aborted', message: 'the client went away', details });
    const seal = () => Promise.reject(new CopysetError('request.digest_mismatch', 'another checksum'));
    await expect(put({ ...bodyOf(Buffer.from('hello')), seal })).rejects.toMatchObject({
      code: 'request.digest_mismatch',
      message: 'another checksum',
    });
    await expect(storage.store.head('models', 'key')).rejects.toMatchObject({ code: 'not_found' });
  });
});

describe('data', () => {
  test('of a body is stored, and each buffer is released once', async () => {
    const { body, counts } = sharedBody(20, 100 * kibibyte);
    await put(body);
    await expect.poll(() => counts).toEqual({ drawn: 20, released: 20 });
    const stored = await readAll(await storage.store.get('models', 'key'));
    expect(stored.length).toBe(20 * 100 * kibibyte);
    for (let at = 0; at < 20; at++) expect(stored[at * 100 * kibibyte]).toBe(at + 1);
  });

  test('is not read faster than the store accepts it', async () => {
    const { memory } = storage.context;
    const held = await memory.acquire(memory.maxBytes);
    const { body, counts } = sharedBody(40, 64 * kibibyte);
    const written = put(body);
    await expect.poll(() => memory.waiting).toBe(1);
    await remote.store.listBuckets(); // whatever was on its way before it has come
    expect(counts.drawn).toBe(0);
    held.release();
    await written;
    expect(counts.drawn).toBe(40);
  });

  test.each([0, 1, 64 * kibibyte, 64 * kibibyte + 1, 3 * 2 ** 20 + 7])(
    'of %d are read as they were put',
    async (length) => {
      const bytes = seededRandom(length).bytes(length);
      await put(bodyOf(bytes));
      expect(Buffer.compare(await readAll(await remote.store.get('models', 'key')), bytes)).toBe(0);
      await expect.poll(() => [server.running, server.lentPieces, storage.context.memory.inUse]).toEqual([0, 0, 0]);
    },
  );

  test('is released if its reader stops or never starts', async () => {
    await put(bodyOf(seededRandom(1).bytes(2 ** 20)));
    const unread = await remote.store.get('models', 'key');
    expect(server.running).toBe(1);
    await unread.buffers[Symbol.asyncIterator]().return?.();
    for await (const buffer of (await remote.store.get('models', 'key')).buffers) {
      await expect.poll(() => server.lentPieces).toBe(1);
      buffer.release();
      break;
    }
    await expect.poll(() => [server.running, server.lentPieces, storage.context.memory.inUse]).toEqual([0, 0, 0]);
  });

  test('that is never read is closed at its source', async () => {
    await put(bodyOf(Buffer.from('abcd')));
    const close = vi.fn(async () => ({ done: true, value: undefined }) as const);
    const reader = { next: close, return: close };
    const get: ObjectStore['get'] = async () => {
      const info = await storage.store.head('models', 'key');
      const buffers = { [Symbol.asyncIterator]: () => reader };
      return { info, range: { from: 0, to: 2 ** 20 }, buffers, pieces: () => buffers, whole: () => undefined };
    };
    connect({ ...storage.store, get });
    const { buffers } = await remote.store.get('models', 'key');
    await buffers[Symbol.asyncIterator]().return?.();
    await expect.poll(() => close).toHaveBeenCalledOnce();
  });

  test('that cannot be read fails at the reader, for any size', async () => {
    async function* damaged(): AsyncGenerator<PooledBuffer> {
      yield { bytes: Buffer.from('ab'), release: () => undefined };
      throw new CopysetError('block.unavailable', 'no good copy');
    }
    for (const to of [4, 2 ** 20]) {
      const get: ObjectStore['get'] = async () => {
        const info = await storage.store.head('models', 'key');
        const buffers = damaged();
        return { info, range: { from: 0, to }, buffers, pieces: () => buffers, whole: () => undefined };
      };
      await put(bodyOf(Buffer.from('abcd')));
      connect({ ...storage.store, get });
      const read = readAll(await remote.store.get('models', 'key'));
      await expect(read).rejects.toMatchObject({ code: 'block.unavailable' });
      await expect.poll(() => server.running).toBe(0);
    }
  });
});

describe('a call', () => {
  test('that is aborted ends with the reason on both sides', async () => {
    const { asked, body, fail } = silentBody();
    const giveUp = new AbortController();
    const aborted = put(body, giveUp.signal);
    await expect.poll(() => asked).toHaveBeenCalled();
    giveUp.abort(new CopysetError('timeout', 'too slow'));
    fail(new CopysetError('timeout', 'too slow')); // as a front does with the body of a request that it gives up
    await expect(aborted).rejects.toMatchObject({ code: 'timeout', message: 'too slow' });
    await expect.poll(() => server.running).toBe(0);
    await expect(put(bodyOf(Buffer.from('x')), giveUp.signal)).rejects.toMatchObject({ code: 'timeout' });
  });

  test('that is aborted during a transfer releases its data', async () => {
    await put(bodyOf(seededRandom(1).bytes(4 * 2 ** 20)));
    const giveUp = new AbortController();
    const { buffers } = await remote.store.get('models', 'key', giveUp);
    const read = async () => {
      for await (const buffer of buffers) {
        giveUp.abort();
        buffer.release();
      }
    };
    await expect(read()).rejects.toMatchObject({ code: 'request.aborted' });
    await expect.poll(() => [server.running, server.lentPieces, storage.context.memory.inUse]).toEqual([0, 0, 0]);
  });

  test('sends its options and nothing else', async () => {
    await put(bodyOf(Buffer.from('x')));
    const more = { versionId: undefined, may: () => true, body: silentBody().body };
    expect(await remote.store.head('models', 'key', more)).toEqual(await storage.store.head('models', 'key'));
  });
});

describe('when one side ends', () => {
  test('the store cancels the calls of the client and releases its data', async () => {
    await put(bodyOf(seededRandom(1).bytes(4 * 2 ** 20)));
    const { buffers } = await remote.store.get('models', 'key');
    await buffers[Symbol.asyncIterator]().next();
    const { asked, body } = silentBody();
    const open = put(body);
    open.catch(() => undefined); // the client is as good as gone
    await expect.poll(() => asked).toHaveBeenCalled();
    await server.close(new CopysetError('closed', 'the thread ended'));
    await expect.poll(() => [server.running, server.lentPieces, storage.context.memory.inUse]).toEqual([0, 0, 0]);
  });

  test('running and new calls of clients are rejected', async () => {
    const { asked, body } = silentBody();
    const open = put(body);
    await expect.poll(() => asked).toHaveBeenCalled();
    remote.close(new CopysetError('closed', 'the store stops'));
    await expect(open).rejects.toMatchObject({ code: 'closed' });
    await expect(remote.store.listBuckets()).rejects.toMatchObject({ code: 'closed' });
  });
});
