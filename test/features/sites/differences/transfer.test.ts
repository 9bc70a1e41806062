/** Connects the real sender and the real receiver of blocks through a link that can cut and change their answers. */
import { hash } from 'node:crypto';
import { expect, test } from 'vitest';
import { systemClock } from '../../../../src/base/clock.ts';
import { CopysetError } from '../../../../src/base/errors.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { KiB, MiB } from '../../../../src/base/units.ts';
import { nameBlock } from '../../../../src/contracts/storage/block-name.ts';
import { decodeAnswer, encodeAnswer } from '../../../../src/features/sites/blocks/answer.ts';
import type { Base } from '../../../../src/features/sites/blocks/differences/base.ts';
import { DifferenceSender } from '../../../../src/features/sites/blocks/differences/sender.ts';
import { serveBlocks } from '../../../../src/features/sites/blocks/serve-blocks.ts';
import type { Peers } from '../../../../src/features/sites/peers.ts';
import { type BaseRange, readBlocks } from '../../../../src/features/sites/protocol/messages.ts';
import { findRepair } from '../../../../src/store/catalog/repair-queue.ts';
import { answerOf, contentOf, downloaderOver } from '../../../support/block-answers.ts';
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
  /** Changes the body of the first answer. */
  readonly change?: (body: Buffer) => Buffer;
  /** Whether the connection of a call breaks. Calls count from 0. */
  readonly breaks?: (call: number, answer: Uint8Array) => boolean;
  /** Whether the call reaches a node that ignores bases. */
  readonly isPlain?: (call: number) => boolean;
  /** The sender's bandwidth limit, which shortens its answers. */
  readonly limitBytesPerSecond?: number;
};

function connect({ change, breaks, isPlain, limitBytesPerSecond }: Faults = {}) {
  const counts = { offsets: [] as (number | undefined)[], bytes: 0, saved: 0 };
  const method = serveBlocks(blocks, new DifferenceSender('always', systemClock));
  const callForBlocks: Peers['callForBlocks'] = async (site, _method, request, { maxResponseBytes }) => {
    const { blocks: wanted } = readBlocks.request.decode(request);
    const call = counts.offsets.push(wanted[0]?.from) - 1;
    const asked = wanted.map((each) => (isPlain?.(call) ? { ...each, base: undefined } : each));
    const answer = await answerOf(method, peer, readBlocks.request.encode({ blocks: asked }), { limitBytesPerSecond });
    expect(answer.byteLength).toBeLessThanOrEqual(maxResponseBytes);
    if (breaks?.(call, answer)) throw new CopysetError('site.unreachable', 'The link was cut');
    if (call > 0 || change === undefined) return answer;
    const { terms, pieces } = decodeAnswer(site, answer, wanted.length);
    const changed = pieces.map(({ size, body }) => ({ size, body: change(Buffer.from(body)) }));
    return Buffer.concat(encodeAnswer(terms, changed));
  };
  const counter = (name: 'bytes' | 'saved') => (bytes: number) => {
    counts[name] += bytes;
  };
  const options = { clock: withoutPauses, onBytes: counter('bytes'), pay: async () => undefined };
  const downloader = downloaderOver({ callForBlocks }, options);
  /** Downloads a block and checks its bytes. `share` is the part of its size that has crossed the link. */
  const fetch = async (base: Partial<Base> = {}, wanted = block) => {
    const content = await contentOf(downloader, wanted, {
      base: { ranges: [similar], read, ...base },
      onSaved: counter('saved'),
    });
    expect(hash('sha1', content)).toBe(hash('sha1', atReceiver.get(wanted.name) ?? ''));
    return { ...counts, share: counts.bytes / wanted.bytes };
  };
  return { downloader, fetch };
}

test('a block of odd length comes as a small difference, and the rest counts as saved', async () => {
  const { share, bytes, saved } = await connect().fetch();
  expect(share).toBeLessThan(0.01);
  expect(bytes + saved).toBe(block.bytes);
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
    bytes: block.bytes + 12,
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

test('the end of a block can be fetched alone, also over a link that breaks', async () => {
  const { downloader } = connect({ breaks: (call) => call === 0 });
  expect([...(await downloader.downloadEnd(block, 2000))]).toEqual([...after.subarray(-2000)]);
});

test('a difference that exceeds a request continues at the next unit', async () => {
  const { offsets, share } = await connect({ limitBytesPerSecond: 2_000 }).fetch();
  expect(offsets).toEqual([0, MiB, 2 * MiB]);
  expect(share).toBeLessThan(0.01);
});

test('after plain bytes, a difference continues at the next unit', async () => {
  const { offsets, share } = await connect({ isPlain: (call) => call === 0 }).fetch();
  expect([offsets[0], offsets.at(-1)]).toEqual([0, MiB]);
  expect(share).toBeCloseTo(0.5, 1);
});

test('a link that never delivers a whole unit still delivers the block', async () => {
  const unrelated = await store(random.bytes(100 * KiB));
  const { fetch } = connect({ breaks: (_, answer) => answer.byteLength > 20 * KiB });
  expect((await fetch({ ranges: [{ ...similar, to: unrelated.bytes }] }, unrelated)).share).toBe(1);
});

test('a block that has wrong bytes is requested once more, and then counts as damaged', async () => {
  const small = await store(after.subarray(0, 100));
  const flip = (body: Buffer) => body.fill(~(body[0] ?? 0) & 255, 0, 1);
  expect((await connect({ change: flip }).fetch({ ranges: [] }, small)).offsets).toEqual([0, 0]);
  const wrong = encodeAnswer({ limitBytesPerSecond: Infinity, differences: 'auto' }, [
    { size: 100, body: new Uint8Array(100) },
  ]);
  const downloader = downloaderOver({ callForBlocks: async () => Buffer.concat(wrong) });
  await expect(downloader.download(small)).rejects.toMatchObject({ code: 'block.damaged' });
});

test('the sender refuses a bundle of large blocks', async () => {
  const method = serveBlocks(blocks, new DifferenceSender('off', systemClock));
  const answer = answerOf(method, peer, readBlocks.request.encode({ blocks: [block, block] }));
  await expect(answer).rejects.toMatchObject({ code: 'request.too_large' });
});

test.each<[string, Faults, Partial<Base>]>([
  ['a malformed frame', { change: (body) => body.fill(7, 4, 8) }, {}],
  ['a frame of 4 GiB', { change: (body) => body.fill(255, 0, 4) }, {}],
  ['a difference that ends early', { change: (body) => body.subarray(0, -1) }, {}],
  [
    "the loss of the receiver's base",
    {},
    { read: () => Promise.reject(new CopysetError('block.unavailable', 'gone')) },
  ],
  ["damage to the receiver's base", {}, { read: async ({ from, to }) => new Uint8Array(to - from) }],
])('after %s, the block comes plain', async (_, faults, base) => {
  const { offsets, saved } = await connect(faults).fetch(base);
  expect([offsets.slice(0, 2), saved]).toEqual([[0, 0], 0]);
});

test.each([threeCopies, storage.classId])(
  'a base that the sender has collected from class %i raises no alarm',
  async (classId) => {
    const gone = { ...similar, classId, name: nameBlock([]) };
    expect(await connect().fetch({ ranges: [gone] }, await store(after, classId))).toMatchObject({
      bytes: block.bytes + 12,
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
  const answer = await answerOf(method, peer, readBlocks.request.encode({ blocks: [{ ...block, base }] }));
  expect(decodeAnswer('a', answer, 1).pieces[0]?.size).toBe(block.bytes);
});
