import { expect, test } from 'vitest';
import { SimTime } from '../../../../../test/support/sim-clock.ts';
import { raceAbort } from '../../../../base/async/abort.ts';
import { runForTeam } from '../../../../base/async/current-team.ts';
import { nameBlock } from '../../../../base/block-name.ts';
import { systemClock } from '../../../../base/clock.ts';
import { MiB } from '../../../../base/units.ts';
import type { Base } from './base.ts';
import { type DifferenceMode, DifferenceSender } from './sender.ts';

const peer = { name: 'b', number: 2 };
const other = { name: 'c', number: 3 };
const piece = new Uint8Array(MiB);
const content = new Uint8Array(100);
const unit = { from: 0, to: 100, of: 100 };
const base: Base = {
  ranges: [{ name: nameBlock([]), bytes: 100, from: 0, to: 100 }],
  read: async () => content,
};

function startSender(mode: DifferenceMode) {
  let nowMs = 0;
  const sender = new DifferenceSender(mode, { ...systemClock, monotonicMs: () => nowMs });
  /** Sends plain blocks, and leaves the link idle for a minute after each. */
  const send = async ({ blocks = 32, blockMiB = 8, bytesPerSecond = 210e6 }) => {
    for (let sent = 0; sent < blocks; sent++) {
      const pieces = ReadableStream.from(Array.from({ length: blockMiB }, () => piece));
      for await (const _ of sender.measure(peer, pieces)) nowMs += (1000 * MiB) / bytesPerSecond;
      nowMs += 60_000;
    }
  };
  return { sender, send };
}

test('auto stops encoding for a fast peer without a low limit, and begins again when the link is slow', async () => {
  const { sender, send } = startSender('auto');
  await send({ bytesPerSecond: 190e6, blocks: 31 });
  await send({ blocks: 31 });
  expect(sender.encodesFor(peer)).toBe(true);
  await send({ blocks: 1 });
  expect([sender.encodesFor(peer), sender.encodesFor(peer, 300e6)]).toEqual([false, false]);
  expect([sender.encodesFor(other), sender.encodesFor(peer, 100e6)]).toEqual([true, true]);
  await send({ blocks: 5, bytesPerSecond: 25e6 });
  expect(sender.encodesFor(peer)).toBe(true);
});

test('blocks that fit into the buffer of a socket do not make a link look fast', async () => {
  const { sender, send } = startSender('auto');
  await send({ blocks: 300, blockMiB: 1 });
  expect(sender.encodesFor(peer)).toBe(true);
});

test('always and off ignore the speed', async () => {
  const { sender, send } = startSender('always');
  await send({});
  expect([sender.encodesFor(peer), startSender('off').sender.encodesFor(peer, 1)]).toEqual([true, false]);
});

test('a base on a disk that hangs is given up once for the whole block', async () => {
  const time = new SimTime();
  const hanging: Base = { ...base, read: (_, { signal }) => raceAbort(Promise.withResolvers<never>().promise, signal) };
  const encode = new DifferenceSender('always', time.clock()).encoderFor(hanging, {});
  expect(await time.run(encode(content, unit), 20_000, 'the first unit')).toHaveLength(104);
  expect(await encode(content, unit)).toHaveLength(104);
});

test('a peer with many calls does not make another wait for all of them', async () => {
  const { sender } = startSender('always');
  const started: string[] = [];
  const encodeFor = (each: typeof peer) => {
    // The encoder reads `buffer` when the unit gets its turn. The order in which units end depends on the threads.
    const get = () => started.push(each.name) && content.buffer;
    return runForTeam(each.name, () =>
      sender.encoderFor(base, {})(Object.defineProperty(content.slice(), 'buffer', { get }), unit),
    );
  };
  await Promise.all([...Array.from({ length: 20 }, () => peer), other].map(encodeFor));
  expect(started.indexOf(other.name)).toBeLessThan(4);
});
