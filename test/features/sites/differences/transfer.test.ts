/** Connects the real sender and the real receiver of blocks through a link that can cut and change their answers. */
import { hash } from 'node:crypto';
import { expect, test } from 'vitest';
import { nameBlock } from '../../../../src/base/block-name.ts';
import { systemClock } from '../../../../src/base/clock.ts';
import { CopysetError } from '../../../../src/base/errors.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { KiB, MiB } from '../../../../src/base/units.ts';
import type { Base } from '../../../../src/features/sites/blocks/differences/base.ts';
import { DifferenceSender } from '../../../../src/features/sites/blocks/differences/sender.ts';
import { Downloader } from '../../../../src/features/sites/blocks/download.ts';
import { serveBlocks } from '../../../../src/features/sites/blocks/serve-blocks.ts';
import type { Peers } from '../../../../src/features/sites/peers.ts';
import { type BaseRange, readBlocks, sizeField } from '../../../../src/features/sites/protocol/messages.ts';
import { findRepair } from '../../../../src/store/catalog/repair-queue.ts';
import { startCodedStorage } from '../../../support/coded-blocks.ts';

const storage = await startCodedStorage('2+2');
const { blocks } = storage.context;
const threeCopies = 3;
const random = seededRandom(1);
const atReceiver = new Map<string, Uint8Array>();
const read: Base['read'] = async ({ name, from, to }) => atReceiver.get(name)?.subarray(from, to);
const peer = { name: 'b', number: 2 };
const withoutPauses = { ...systemClock, sleep: async () => undefined };

/** Gives a block to both ends, and returns it as a range. */
async function store(content: Uint8Array, classId = threeCopies) {
  const { ref } = await blocks.write(blocks.seal([content], classId), { quorum: 3 });
  atReceiver.set(ref.name, content);
  return { ...ref, classId, from: 0, to: ref.bytes };
}

const before = random.bytes(2 * MiB + 1001);
const after = Uint8Array.from(before);
for (let at = after.length - 1; at >= 0; at -= 200) after[at] = ~(before[at] ?? 0);
const [similar, block] = [await store(before), await store(after)];

type Faults = {
  /** Changes the first answer. */
  readonly change?: (answer: Buffer) => Buffer;
  /** Returns the number of bytes after which the connection of a call breaks. Calls count from 0. */
  readonly cutAt?: (call: number, answer: Buffer) => number | undefined;
  /** Whether the call reaches a node that ignores bases. */
  readonly isPlain?: (call: number) => boolean;
};

function connect({ change, cutAt, isPlain }: Faults = {}) {
  const counts = { offsets: [] as (number | undefined)[], bytes: 0, saved: 0 };
  const peers: Peers = {
    async *call(_site, _method, request) {
      const call = counts.offsets.push(readBlocks.request.decode(request).blocks[0]?.from) - 1;
      const method = serveBlocks(blocks, new DifferenceSender(isPlain?.(call) ? 'off' : 'always', systemClock));
      const sent = Buffer.concat(await Array.fromAsync(method.answer(peer, request, {})));
      const answer = call === 0 && change ? change(sent) : sent;
      const end = cutAt?.(call, answer);
      yield* [answer.subarray(0, 3), answer.subarray(3, 6), answer.subarray(6, end)];
      if (end !== undefined) throw new CopysetError('site.unreachable', 'The link was cut');
    },
  };
  const counter = (name: 'bytes' | 'saved') => (bytes: number) => {
    counts[name] += bytes;
  };
  const listeners = { onBytes: counter('bytes'), onSaved: counter('saved') };
  const downloader = new Downloader({ peers, site: 'a', clock: withoutPauses, ...listeners });
  /** Downloads a block and checks its bytes. `share` is the part of its size that has crossed the link. */
  const fetch = async (base: Partial<Base> = {}, wanted = block) => {
    const content = await downloader.download(wanted, { ranges: [similar], read, ...base });
    expect(hash('sha1', content)).toBe(hash('sha1', atReceiver.get(wanted.name) ?? ''));
    return { ...counts, share: counts.bytes / wanted.bytes };
  };
  return { downloader, fetch };
}

const inSecondUnit = (call: number, answer: Buffer) => (call === 0 ? 8 + answer.readUInt32BE(4) + 10 : undefined);

test('a block of odd length comes as a small difference, and the rest counts as saved', async () => {
  const { share, bytes, saved } = await connect().fetch();
  expect(share).toBeLessThan(0.01);
  expect(bytes + saved).toBe(4 + block.bytes);
});

test('a short base of two coded blocks is joined, and aligned at the end', async () => {
  const first = await store(before.subarray(0, 1500 * KiB + 1), storage.classId);
  const second = await store(Buffer.concat([before.subarray(first.bytes), random.bytes(9)]), storage.classId);
  const ranges = [
    { ...first, from: 333 },
    { ...second, to: second.bytes - 9 },
  ];
  expect((await connect().fetch({ ranges }, await store(after, storage.classId))).share).toBeLessThan(0.01);
});

test('an unrelated base costs four bytes for each MiB', async () => {
  expect(await connect().fetch({ ranges: [{ ...similar, to: 2 * MiB }] })).toMatchObject({
    bytes: block.bytes + 16,
    saved: 0,
  });
});

test('small blocks with and without bases share an answer', async () => {
  const { fetch } = connect();
  const small = await store(after.subarray(0, 5000));
  const base = { ranges: [{ ...similar, to: 5000 }] };
  const [, , last] = await Promise.all([fetch(base, small), fetch({ ranges: [] }, small), fetch(base, small)]);
  expect(last).toMatchObject({ offsets: [0], share: expect.closeTo(1, 1) });
});

test('large differences share an answer, but after a failure each block is requested alone', async () => {
  const fetchTwo = async ({ fetch } = connect()) => (await Promise.all([fetch(), fetch()]))[1].offsets;
  expect(await fetchTwo()).toEqual([0]);
  expect(await fetchTwo(connect({ change: (answer) => answer.fill(0, 8, 16) }))).toEqual([0, 0, 0]);
});

test('the end of a block can be fetched alone, also over a link that breaks', async () => {
  const { downloader } = connect({ cutAt: (call) => [50][call] });
  expect([...(await downloader.downloadEnd(block, 2000))]).toEqual([...after.subarray(-2000)]);
});

test('a difference resumes at a whole unit', async () => {
  const { offsets, share } = await connect({ cutAt: inSecondUnit }).fetch();
  expect(offsets).toEqual([0, MiB]);
  expect(share).toBeLessThan(0.01);
});

test('a transfer resumes between nodes of which only one sends differences', async () => {
  expect((await connect({ cutAt: inSecondUnit, isPlain: (call) => call === 1 }).fetch()).offsets).toEqual([0, MiB]);
  const { fetch } = connect({ cutAt: (call) => [1004][call], isPlain: (call) => call === 0 });
  expect((await fetch()).offsets).toEqual([0, 1000]);
});

test('a link that never delivers a whole unit still delivers the block', async () => {
  const small = await store(after.subarray(0, 100));
  const { offsets } = await connect({ cutAt: () => 24 }).fetch({ ranges: [{ ...similar, to: 100 }] }, small);
  expect(offsets).toEqual([0, 0, 0, 0, 20, 40, 60, 80]);
});

test.each<[string, Faults, Partial<Base>]>([
  ['a malformed frame', { change: (answer) => answer.fill(7, 8, 12) }, {}],
  ['a frame of 4 GiB', { change: (answer) => answer.fill(255, 4, 8), cutAt: (call) => [8][call] }, {}],
  ['an answer that ends early', { change: (answer) => answer.subarray(0, -1) }, {}],
  [
    "the loss of the receiver's base",
    {},
    { read: () => Promise.reject(new CopysetError('block.unavailable', 'gone')) },
  ],
  ["damage to the receiver's base", {}, { read: async ({ from, to }) => new Uint8Array(to - from) }],
])('after %s, the block comes plain', async (_, faults, base) => {
  expect(await connect(faults).fetch(base)).toMatchObject({ offsets: [0, 0], saved: 0 });
});

test.each([threeCopies, storage.classId])(
  'a base that the sender has collected from class %i raises no alarm',
  async (classId) => {
    const gone = { ...similar, classId, name: nameBlock([]) };
    expect(await connect().fetch({ ranges: [gone] }, await store(after, classId))).toMatchObject({
      offsets: [0],
      saved: 0,
    });
    await storage.settle();
    expect(await findRepair(storage.kv, gone)).toBeUndefined();
  },
);

test.each<[string, BaseRange[]]>([
  ['is longer than the block', [similar, { ...similar, to: 1 }]],
  ['has 17 ranges', Array.from({ length: 17 }, () => ({ ...similar, to: 1 }))],
  ['reaches beyond its block', [{ ...similar, from: 1, to: similar.bytes + 1 }]],
  ['runs backwards', [{ ...similar, from: 2, to: 1 }]],
])('the sender ignores a base that %s', async (_, base) => {
  const method = serveBlocks(blocks, new DifferenceSender('always', systemClock));
  const [first] = await Array.fromAsync(
    method.answer(peer, readBlocks.request.encode({ blocks: [{ ...block, base }] }), {}),
  );
  expect(first?.subarray(0, 4)).toEqual(Uint8Array.from(sizeField(block.bytes)));
});
