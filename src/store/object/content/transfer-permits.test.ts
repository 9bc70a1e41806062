import { setImmediate as nextIteration } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../../test/support/bodies.ts';
import { type MemoryStorage, startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { seededRandom } from '../../../base/random.ts';
import type { PooledBuffer } from '../../../base/streams/byte-source.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { MemoryVolume } from '../../volume/memory/memory-volume.ts';
import type { Body } from '../store.ts';

const block = 16 * 1024;
const slabBytes = 4096;
const bodies = 6;

let storage: MemoryStorage;
/** Bodies of which a part of a block was taken. */
const filling = new Set<number>();
let maxFilling = 0;

beforeEach(async () => {
  filling.clear();
  maxFilling = 0;
  storage = await startMemoryStorage({ volumes: 4, permitBytes: 2 * block, memoryBytes: 1024 * block });
  await storage.store.createBucket('models');
});

afterEach(() => {
  expect([filling.size, storage.context.memory.inUse]).toEqual([0, 0]);
});

function bytesOf(number: number): Uint8Array {
  return seededRandom(number).bytes(4 * block);
}

/** A body that notes what is taken of it; it breaks after `end` bytes. */
function watched(number: number, end = 4 * block): Body {
  const bytes = bytesOf(number);
  async function* buffers(): AsyncGenerator<PooledBuffer> {
    try {
      for (let at = 0; at < end; at += slabBytes) {
        filling.add(number);
        maxFilling = Math.max(maxFilling, filling.size);
        await nextIteration();
        if ((at + slabBytes) % block === 0) filling.delete(number);
        yield { bytes: bytes.subarray(at, at + slabBytes), release: () => undefined };
      }
      if (end < bytes.byteLength) throw new CopysetError('request.aborted', 'the client left');
    } finally {
      filling.delete(number);
    }
  }
  return { ...bodyOf(bytes), buffers: buffers() };
}

function put(number: number, end?: number) {
  return storage.store.put('models', `${number}`, { body: watched(number, end), headers: { metadata: {} } });
}

test('bodies wait for their permits, and all are written', async () => {
  await Promise.all(Array.from({ length: bodies }, (_, number) => put(number)));
  expect(maxFilling).toBe(2);
  for (let number = 0; number < bodies; number++)
    expect((await readAll(await storage.store.get('models', `${number}`))).equals(bytesOf(number))).toBe(true);
});

describe('with a volume in another system', () => {
  /** Its calls wait until some of them run at the same time. */
  class RemoteVolume extends MemoryVolume {
    readonly isInEngine = true;
    readonly #waiting: (() => void)[] = [];
    together = 1;

    override async put(...args: Parameters<MemoryVolume['put']>) {
      await this.#untilTogether();
      return super.put(...args);
    }

    override async read(...args: Parameters<MemoryVolume['read']>) {
      await this.#untilTogether();
      return super.read(...args);
    }

    #untilTogether(): Promise<void> {
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#waiting.push(resolve);
      if (this.#waiting.length === this.together) for (const proceed of this.#waiting.splice(0)) proceed();
      return promise;
    }
  }
  let volume: RemoteVolume;

  beforeEach(async () => {
    const openVolume = async (id: VolumeId) => {
      volume = new RemoteVolume({ id, clock: systemClock });
      return volume;
    };
    const bucketDefaults = { copies: 1, writeQuorum: 1 };
    storage = await startMemoryStorage({ volumes: 1, openVolume, permitBytes: block, bucketDefaults });
    await storage.store.createBucket('models');
    await storage.store.put('models', 'first', { body: bodyOf(bytesOf(0).subarray(0, 9)), headers: { metadata: {} } });
  });

  test('a body that waits for it does not hold up others', async () => {
    volume.together = 4 * bodies;
    await Promise.all(Array.from({ length: bodies }, (_, number) => put(number)));
  });

  test('four blocks of an object are written at once, and read', async () => {
    volume.together = 4;
    await put(1);
    expect((await readAll(await storage.store.get('models', '1'))).equals(bytesOf(1))).toBe(true);
  });
});

test.each([0, block, 2 * block + slabBytes])('a body that fails after %d bytes releases its permit', async (end) => {
  const broken = Array.from({ length: bodies }, (_, number) => put(number, end));
  for (const outcome of await Promise.allSettled(broken)) expect(outcome.status).toBe('rejected');
  await put(bodies);
});

test('a body whose blocks cannot be written releases all buffers', async () => {
  let held = 0;
  const giveBack = () => {
    held -= 1;
  };
  const bytes = bytesOf(1);
  async function* buffers(): AsyncGenerator<PooledBuffer> {
    for (let at = 0; at < bytes.byteLength; at += slabBytes) {
      held += 1;
      yield { bytes: bytes.subarray(at, at + slabBytes), release: giveBack };
    }
  }
  for (const { volume } of storage.registry.all()) await volume?.close();
  const body = { ...bodyOf(bytes), buffers: buffers() };
  await expect(storage.store.put('models', 'a', { body, headers: { metadata: {} } })).rejects.toMatchObject({
    code: 'write.not_durable',
  });
  expect(held).toBe(0);
});
