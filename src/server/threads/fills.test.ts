import { EventEmitter } from 'node:events';
import { expect, test } from 'vitest';
import { bodyOf, readAll } from '../../../test/support/bodies.ts';
import { startCodedStorage } from '../../../test/support/coded-blocks.ts';
import { SimTime } from '../../../test/support/sim-clock.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { BlockMemory } from '../../base/memory/block-memory.ts';
import { pick, type Random, seededRandom } from '../../base/random.ts';
import { KiB, MiB } from '../../base/units.ts';
import type { Body } from '../../store/object/store.ts';
import type { Port } from './messages.ts';
import { serveStore } from './serve-store.ts';
import { connectStore } from './thread-store.ts';

const blockBytes = 320 * KiB;
const content = seededRandom(0).bytes(MiB);
const headers = { metadata: {} };

/** Two ports that deliver messages in order but late, and no more after the clock has stopped. */
function delayingPorts(clock: Clock, random: Random, kinds: string[]): readonly [Port, Port] {
  const [one, other] = [new EventEmitter(), new EventEmitter()];
  const portOf = (own: EventEmitter, peer: EventEmitter): Port => {
    const batches: unknown[] = [];
    return {
      on: (event, listener) => own.on(event, listener),
      postMessage(batch, transferred = []) {
        for (const { kind } of batch as { kind: string }[]) kinds.push(kind);
        batches.push(structuredClone(batch, { transfer: [...transferred] }));
        clock.timer(random.integer(pick(random, [2, 300])), () => peer.emit('message', batches.shift()));
      },
    };
  };
  return [portOf(one, other), portOf(other, one)];
}

/** A store that has memory for about two blocks, and overwrites what is freed. */
async function startSite(seed: number, kinds: string[]) {
  const [time, random] = [new SimTime(), seededRandom(seed)];
  const clock = time.clock();
  // An outbox sends after a real iteration of the event loop, during which simulated time must not leap.
  const tick = () => clock.timer(50, tick);
  tick();
  const blockMemory = new BlockMemory({ budgetBytes: 8 * MiB, poisons: true });
  const storage = await startCodedStorage('4+2', { clock, blockMemory, memoryBytes: MiB, maxWaitMs: 3_600_000 });
  await storage.store.createBucket('copied', { set: { blockBytes } });
  await storage.store.createBucket('coded', { set: { blockBytes }, classId: storage.classId });
  const startThread = () => {
    const own = time.clock();
    const [inMain, inThread] = delayingPorts(own, random, kinds);
    return { clock: own, server: serveStore(storage.services, inMain), store: connectStore(inThread, own).store };
  };
  return {
    ...storage,
    clock,
    random,
    startThread,
    run: <T>(work: Promise<T>) => time.run(work, 600_000, `seed ${seed}`),
  };
}

function haltingBody(bytes: Uint8Array, clock: Clock, random: Random): Body {
  async function* buffers() {
    for await (const buffer of bodyOf(bytes, 20 * KiB + random.integer(60 * KiB)).buffers) {
      await clock.sleep(random.integer(pick(random, [5, 100, 1500])));
      if (random.integer(30) === 0) throw new CopysetError('request.aborted', 'the client left');
      yield buffer;
    }
  }
  return { ...bodyOf(bytes), buffers: buffers(), declaredBytes: pick(random, [bytes.byteLength, undefined]) };
}

async function runSeed(seed: number, kinds: string[]): Promise<void> {
  const { store, context, clock, random, startThread, run } = await startSite(seed, kinds);
  const [doomed, surviving] = [startThread(), startThread()];
  const stored: { bucket: string; key: string; bytes: Uint8Array }[] = [];
  const upload = async (thread: typeof doomed, key: string) => {
    const bytes = content.subarray(random.integer(KiB), KiB + random.integer(2 * blockBytes));
    const bucket = pick(random, ['copied', 'coded']);
    const encryption = pick(random, [undefined, { kind: 'sse-s3' } as const]);
    await thread.store.put(bucket, key, { body: haltingBody(bytes, thread.clock, random), headers, encryption }).then(
      () => stored.push({ bucket, key, bytes }),
      (error) => expect(error, `seed ${seed}`).toMatchObject({ message: 'the client left' }),
    );
  };
  for (const key of 'abc') void upload(doomed, key);
  const uploads = Promise.all(['d', 'e', 'f', 'g'].map((key) => upload(surviving, key)));
  await run(clock.sleep(300 + random.integer(2000)));
  doomed.clock.stop();
  await run(doomed.server.close(new CopysetError('closed', 'the thread has exited')));
  await run(uploads);
  const held = [doomed.server.running, surviving.server.running, context.memory.inUse, context.blockMemory.usedBytes];
  expect(held, `seed ${seed}`).toEqual([0, 0, 0, 0]);
  for (const { bucket, key, bytes } of stored)
    expect((await run(store.get(bucket, key).then(readAll))).equals(bytes), `seed ${seed}`).toBe(true);
}

test('with late messages, slow clients and a thread that dies, no byte is wrong and all memory returns', async () => {
  const kinds: string[] = [];
  for (let seed = 1; seed <= 5; seed++) await runSeed(seed, kinds);
  const count = (...wanted: string[]) => kinds.filter((kind) => wanted.includes(kind)).length;
  expect(count('shortened')).toBeGreaterThan(0);
  expect(count('fill')).toBeGreaterThan(count('filled', 'unfilled'));
});

test.each([
  [5, ['fill', 'filled']],
  [2 * blockBytes, ['fill', 'filled', 'fill', 'filled']],
])('a body of %d bytes takes two messages for each block', async (bytes, expected) => {
  const kinds: string[] = [];
  const { startThread, run } = await startSite(1, kinds);
  await run(startThread().store.put('coded', 'key', { body: bodyOf(content.subarray(0, bytes)), headers }));
  expect(kinds).toEqual(['call', ...expected, 'done']);
});
