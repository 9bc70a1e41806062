/** Runs a downloader on simulated time, over a model of a link. */
import { expect, test } from 'vitest';
import { downloaderOver } from '../../../../test/support/block-answers.ts';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { nameBlock } from '../../../contracts/storage/block-name.ts';
import { noteArrivalChecksums } from '../../../store/rpc/blocks/arrival-checksums.ts';
import type { Peers } from '../peers.ts';
import { readBlocks, type WantedBlock } from '../protocol/messages.ts';
import { type DifferenceMode, encodeAnswer } from './answer.ts';
import type { Base } from './differences/base.ts';
import { WindowMemory } from './window.ts';

const zeros = new Uint8Array(8 * MiB);
const blockOf = (bytes: number) => ({ name: nameBlock([zeros.subarray(0, bytes)]), bytes, classId: 0 });
const [large, small] = [blockOf(8 * MiB), blockOf(KiB)];
const base: Base = { ranges: [{ ...large, from: 0, to: large.bytes }], read: async () => undefined };

type Link = {
  bytesPerSecond: number;
  roundTripMs: number;
  ownLimit?: number | undefined;
  sourceLimit: number;
  differences: DifferenceMode;
};

/** The source answers with plain zeros, and enforces no limit. A connection carries 1.6 MiB in a round trip. */
function connect(given: Partial<Link>, options: Parameters<typeof downloaderOver>[1] = {}, time = new SimTime()) {
  const link: Link = { bytesPerSecond: 10e9, roundTripMs: 80, sourceLimit: Infinity, differences: 'auto', ...given };
  const clock = time.clock();
  const requests: (readonly WantedBlock[])[] = [];
  const answers = new Map<string, Uint8Array>();
  let freeAtMs = 0;
  const callForBlocks: Peers['callForBlocks'] = async (_site, _method, request, { chunksFrom, signal }) => {
    const { blocks } = readBlocks.request.decode(request);
    requests.push(blocks);
    const terms = { limitBytesPerSecond: link.sourceLimit, differences: link.differences };
    const pieces = blocks.map(({ bytes: size = 0, from, maxBytes = size }) => ({
      size,
      body: zeros.subarray(0, Math.min(size - from, maxBytes)),
    }));
    const key = JSON.stringify([terms, pieces.map(({ size, body }) => [size, body.byteLength])]);
    const answer = answers.getOrInsertComputed(key, () => Buffer.concat(encodeAnswer(terms, pieces))).subarray();
    const windowMs = (link.roundTripMs * answer.byteLength) / (1.6 * MiB);
    freeAtMs = Math.max(freeAtMs, time.nowMs) + (1000 * answer.byteLength) / link.bytesPerSecond;
    await clock.sleep(link.roundTripMs + Math.max(windowMs, freeAtMs - time.nowMs), { signal });
    if (chunksFrom !== undefined) noteArrivalChecksums(answer, { chunksFrom, checksums: [], name: blocks[0]?.name });
    return answer;
  };
  const downloader = downloaderOver({ callForBlocks, limitOf: () => link.ownLimit }, { clock, ...options });
  const fetchOne = async (...request: Parameters<typeof downloader.download>) =>
    (await downloader.download(...request))[Symbol.dispose]();
  /** Downloads large blocks, and returns the seconds that this has taken. */
  const fetch = async (count: number, each: Parameters<typeof downloader.download>[1] = {}) => {
    const beganMs = time.nowMs;
    await time.run(Promise.all(Array.from({ length: count }, () => fetchOne(large, each))), 3_600_000, 'downloads');
    return (time.nowMs - beganMs) / 1000;
  };
  const sizes = () => requests.flat().map(({ bytes = 0, from, maxBytes = 0 }) => Math.min(bytes - from, maxBytes));
  return { link, time, clock, downloader, requests, sizes, fetch, fetchOne };
}

test.each([1, 80, 800])('with a round trip of %i ms, the window soon fills its memory', async (roundTripMs) => {
  const { fetch, fetchOne, time, clock, downloader, sizes } = connect({ roundTripMs });
  await time.run(fetchOne(small, { isSmall: true }), 10_000, 'a manifest');
  await fetch(100);
  expect(sizes().filter((bytes) => bytes < large.bytes).length).toBeLessThan(30);
  await time.run(clock.sleep(60_000), 60_000, 'an idle minute');
  expect(downloader.windowBytes).toBe(256 * MiB);
});

test('a slow link gets four blocks at a time, in ranges of about a second', async () => {
  const { fetch, downloader, sizes } = connect({ bytesPerSecond: MiB });
  expect(await fetch(5)).toBeLessThan(41);
  expect([Math.max(...sizes()) <= 3 * MiB, downloader.windowBytes]).toEqual([true, 32 * MiB]);
});

test.each([
  { ownLimit: MiB, sourceLimit: 2 * MiB },
  { ownLimit: 2 * MiB, sourceLimit: MiB },
])('the lower limit of %o holds without bursts, and small blocks do not wait for it', async (limits) => {
  const { fetch, fetchOne, time, clock, sizes } = connect(limits);
  await time.run(fetchOne(small, { isSmall: true }), 10_000, 'a manifest');
  const smallOne = clock.sleep(5_000).then(async () => {
    const beganMs = time.nowMs;
    await fetchOne(small, { isSmall: true });
    return time.nowMs - beganMs;
  });
  expect(await fetch(4)).toBeCloseTo(31.3, 0);
  expect([Math.max(...sizes()), (await smallOne) < 150]).toEqual([MiB / 2, true]);
});

test('requests that wait under a limit do not keep the price of a lower one', async () => {
  const { link, fetch, time, clock } = connect({ ownLimit: 8 * MiB });
  for (const [atMs, ownLimit] of [
    [3_000, MiB / 16],
    [6_000, undefined],
  ] as const)
    clock.timer(atMs, () => Object.assign(link, { ownLimit }));
  await fetch(12);
  expect(time.nowMs).toBeLessThan(15_000);
});

test('small blocks share a request, which one caller cannot cancel for the others', async () => {
  const { fetchOne, time, clock, requests } = connect({});
  const impatient = new AbortController();
  clock.timer(10, () => impatient.abort());
  const both = [impatient.signal, undefined].map((signal) => fetchOne(small, { isSmall: true, signal }));
  const outcomes = await time.run(Promise.allSettled(both), 10_000, 'a bundle');
  expect([requests.length, ...outcomes.map(({ status }) => status)]).toEqual([1, 'rejected', 'fulfilled']);
});

test('a site whose blocks hold all the memory does not stop the blocks of another', async () => {
  const memory = new WindowMemory(4 * 16 * MiB);
  const stuck = connect({}, { memory });
  const download = () => stuck.downloader.download(large);
  await stuck.time.run(Promise.all([download(), download()]), 10_000, 'the first blocks');
  void download();
  await connect({}, { memory }, stuck.time).fetch(2);
  expect(stuck.sizes().reduce((sum, bytes) => sum + bytes)).toBe(16 * MiB);
});

test('auto wants differences until the link has proven fast, and again when it is slow or limited', async () => {
  const { link, fetch, downloader } = connect({ roundTripMs: 1 });
  const wanted = [downloader.wantsDifferences];
  await fetch(40);
  wanted.push(downloader.wantsDifferences);
  link.ownLimit = 100e6;
  wanted.push(downloader.wantsDifferences);
  Object.assign(link, { ownLimit: undefined, bytesPerSecond: 50e6 });
  await fetch(10);
  expect([...wanted, downloader.wantsDifferences]).toEqual([true, false, true, true]);
});

test('a link that has carried only differences is measured again', async () => {
  const { fetch, time, clock, downloader } = connect({ roundTripMs: 1 });
  await fetch(1, { base });
  expect(downloader.wantsDifferences).toBe(true);
  // The link counts as busy while this block holds its place.
  using _ = await time.run(downloader.download(large, { base }), 10_000, 'a block');
  await time.run(clock.sleep(121_000), 200_000, 'two minutes');
  await fetch(40, { base });
  expect(downloader.wantsDifferences).toBe(false);
});

test.each([
  ['always', 'auto', true],
  ['auto', 'always', true],
  ['always', 'off', false],
  ['off', 'always', false],
] as const)('with %s here and %s at the source, the speed does not decide', async (own, differences, isWanted) => {
  const { fetch, downloader } = connect({ roundTripMs: 1, differences }, { differences: own });
  await fetch(isWanted ? 40 : 1);
  expect(downloader.wantsDifferences).toBe(isWanted);
});
