/** Members that work, but not like the others. */
import { expect, test } from 'vitest';
import { CopysetError } from '../../../src/base/errors.ts';
import { blocks, MemoryFleet } from '../../support/memory-fleet.ts';

test.for<[string, (answer: Uint8Array) => boolean]>([
  ['sends blocks', ({ byteLength }) => byteLength > 0],
  ['loads blocks', ({ byteLength }) => byteLength === 0],
])('a member that %s slowly, but within the limit, does not set the pace', async ([, isDelayed]) => {
  const world = await MemoryFleet.start('abcd');
  world.member('a').interference = async (answer) => {
    const bytes = await answer();
    if (isDelayed(bytes)) await world.clock.sleep(10_000);
    return bytes;
  };
  await world.read('bcd', { ahead: 1 });
  expect(world.time.nowMs).toBeLessThan(45_000);
  expect(world.member('b').fleet.members.map(({ state }) => state)).toEqual(['slow', 'up', 'up', 'up']);
  // The block that the member has loaded last is no longer read from it.
  expect(world.sentBlocks).toBeLessThanOrEqual(blocks.length + 1);
});

test('nobody is blamed when the site becomes slow', async () => {
  const world = await MemoryFleet.start('abcd');
  await world.read('b', { wanted: blocks.slice(0, 12) });
  world.msPerBlock = 5_000;
  await world.read('b', { ahead: 4 });
  expect(world.member('b').fleet.members.map(({ state }) => state)).toEqual(['up', 'up', 'up', 'up']);
});

test.for(['silent', 'slow', 'unreachable'] as const)(
  'during an outage, a member that was %s is asked for the blocks that only it has',
  async (state) => {
    const world = await MemoryFleet.start('abcd');
    const { fleet, shared } = world.member('b');
    const wanted = blocks.filter(({ name }) => world.member('a').fleet.ranksFirst(name));
    await world.read('a', { wanted });
    if (state === 'silent') world.list('abcd', { silent: 'a' });
    else for (const name of 'bcd') world.member(name).fleet.members[0]?.skip(state);
    for (const name of 'abcd') world.member(name).upstream.noteFailure(new CopysetError('site.unreachable', 'cut'));
    await world.run(shared.requireAvailable(wanted, {}));
    await world.read('b', { wanted });
    expect(fleet.receivedBytes).toBe(100 * wanted.length);
  },
);

test('seeders stop asking a member that is slow to say that it lacks a block', async () => {
  const world = await MemoryFleet.start('abc');
  world.member('a').interference = (answer) => world.clock.sleep(14_000).then(answer);
  const { fleet } = world.member('b');
  await world.read('b', { wanted: blocks.filter(({ name }) => fleet.ranksFirst(name)), ahead: 1 });
  expect(fleet.members.map(({ state }) => state)).toEqual(['slow', 'up', 'up']);
});

test("a false size in a member's load does not keep a reader from the former seeder's copy", async () => {
  const world = await MemoryFleet.start('ab');
  const { fleet, shared, upstream } = world.member('b');
  const wanted = blocks.filter(({ name }) => fleet.ranksFirst(name));
  for (const { name, content } of wanted) await world.member('a').cache.put(name, content);
  upstream.noteFailure(new CopysetError('site.unreachable', 'cut'));
  const lies = Promise.allSettled(wanted.map(({ name }) => shared.loadForOther({ name, bytes: 1 }, {})));
  await world.read('b', { wanted });
  await lies;
  expect(fleet.receivedBytes).toBe(100 * wanted.length);
});
