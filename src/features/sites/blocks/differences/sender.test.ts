import { expect, test } from 'vitest';
import { SimTime } from '../../../../../test/support/sim-clock.ts';
import { raceAbort } from '../../../../base/async/abort.ts';
import { systemClock } from '../../../../base/clock.ts';
import { runForTeam } from '../../../../base/teams/current-team.ts';
import { nameBlock } from '../../../../contracts/storage/block-name.ts';
import type { Base } from './base.ts';
import { DifferenceSender } from './sender.ts';

const peer = { name: 'b', number: 2 };
const other = { name: 'c', number: 3 };
const content = new Uint8Array(100);
const unit = { from: 0, to: 100, of: 100 };
const base: Base = {
  ranges: [{ name: nameBlock([]), bytes: 100, from: 0, to: 100 }],
  read: async () => content,
};

test('a base on a disk that hangs is given up once for the whole block', async () => {
  const time = new SimTime();
  const hanging: Base = { ...base, read: (_, { signal }) => raceAbort(Promise.withResolvers<never>().promise, signal) };
  const encode = new DifferenceSender('always', time.clock()).encoderFor(hanging, {});
  expect(await time.run(encode(content, unit), 20_000, 'the first unit')).toHaveLength(104);
  expect(await encode(content, unit)).toHaveLength(104);
});

test('a peer with many calls does not make another wait for all of them', async () => {
  const sender = new DifferenceSender('always', systemClock);
  const started: string[] = [];
  const encodeFor = (each: typeof peer) => {
    // The encoder reads `buffer` when it reaches the unit. The order in which units end depends on the threads.
    const get = () => started.push(each.name) && content.buffer;
    return runForTeam(each.name, () =>
      sender.encoderFor(base, {})(Object.defineProperty(content.slice(), 'buffer', { get }), unit),
    );
  };
  await Promise.all([...Array.from({ length: 20 }, () => peer), other].map(encodeFor));
  expect(started.indexOf(other.name)).toBeLessThan(4);
});
