import { expect, test } from 'vitest';
import { CopysetError, type ErrorCode } from '../../../src/base/errors.ts';
import { runForTeam } from '../../../src/base/teams/current-team.ts';
import { MiB } from '../../../src/base/units.ts';
import { nameBlock } from '../../../src/contracts/storage/block-name.ts';
import { blocks, type Interference, MemoryFleet } from '../../support/memory-fleet.ts';

const failWith = (code: ErrorCode) => () => Promise.reject(new CopysetError(code, 'a planned failure'));
const statesAt = (world: MemoryFleet, name: string) => world.member(name).fleet.members.map(({ state }) => state);
const ownedBy = (world: MemoryFleet, name: string) =>
  blocks.filter((block) => world.member(name).fleet.ranksFirst(block.name));

test('the site sends each block once, a new member gets its share from the others, and idle sessions end', async () => {
  const world = await MemoryFleet.start('abcd');
  world.list('abc');
  await world.read('abc');
  world.list('abcd');
  await world.read('d');
  expect([world.sentBlocks, world.openConnections]).toEqual([blocks.length, 9]);
  await world.run(world.clock.sleep(61_000));
  expect(world.openConnections).toBe(0);
});

test('probes report a closed port for as long as it is closed, with two calls for each member', async () => {
  const world = await MemoryFleet.start('abcd');
  const probe = () => world.run(world.member('c').fleet.probe({}));
  world.member('a').interference = failWith('node.unreachable');
  await probe();
  expect(world.openConnections).toBe(2);
  await world.run(world.clock.sleep(1_000_000));
  expect(statesAt(world, 'c')).toEqual(['unreachable', 'up', 'up', 'up']);
  world.member('a').interference = (answer) => answer();
  await probe();
  expect(statesAt(world, 'c')).not.toContain('unreachable');
});

test('the ranks are those that other releases compute', async () => {
  const { fleet } = (await MemoryFleet.start('abcd')).member('a');
  expect(blocks.map(({ name }) => fleet.rank(name)[0]?.name).join('')).toBe(
    'dcdaddaabdcdcdcbbbabddcdabacdabbaccdcadbadccacbd',
  );
});

test('two members that take each other for the seeder do not wait for each other', async () => {
  const world = await MemoryFleet.start('ab');
  world.list('b', { to: 'a' });
  world.list('a', { to: 'b' });
  await world.read('ab');
  expect([statesAt(world, 'a'), statesAt(world, 'b')]).toEqual([['up'], ['up']]);
  expect(world.member('a').cache.usedBytes).toBe(world.member('a').cache.budgetBytes);
});

test('seeders that wait minutes for a slow site are not skipped', async () => {
  const world = await MemoryFleet.start('abcd');
  world.msPerBlock = 5_000;
  await world.read('abcd');
  expect(world.sentBlocks).toBe(blocks.length);
});

test('a member that seeds nothing learns from the other seeders that the site is slow', async () => {
  const world = await MemoryFleet.start('abcd');
  world.list('abc', { to: 'abcd' });
  world.msPerBlock = 5_000;
  await world.read('d');
  expect(world.sentBlocks).toBe(blocks.length);
});

test('a seeder that is busy for a while is waited for', async () => {
  const world = await MemoryFleet.start('abcd');
  const wanted = ownedBy(world, 'a');
  await world.read('a', { wanted });
  world.member('a').interference = (answer) => (world.time.nowMs < 2_000 ? failWith('busy')() : answer());
  await world.read('bcd', { wanted });
  expect(world.sentBlocks).toBe(wanted.length);
});

test.for<[string, Interference]>([
  ['unreachable', failWith('node.unreachable')],
  ['slow', () => new Promise(() => undefined)],
  ['wrong-bytes', async () => new Uint8Array(100).fill(255)],
])('the next member takes the place of a seeder in the state %s', async ([state, interference]) => {
  const world = await MemoryFleet.start('abcd');
  world.member('a').interference = interference;
  await world.read('bcd');
  expect(world.sentBlocks).toBe(blocks.length);
  for (const name of 'bcd') expect(statesAt(world, name)).toEqual([state, 'up', 'up', 'up']);
});

test('an unreachable member is tried less and less often, a silent one never, and both can return', async () => {
  const world = await MemoryFleet.start('ab');
  const triedAtSeconds: number[] = [];
  world.member('a').interference = () => {
    triedAtSeconds.push(Math.floor(world.time.nowMs / 1_000));
    return failWith('node.unreachable')();
  };
  for (const [at, block] of blocks.slice(0, 40).entries()) {
    if (at === 20) world.list('ab', { silent: 'a' });
    await world.read('b', { wanted: [block] });
    await world.run(world.clock.sleep(1_000));
  }
  expect(triedAtSeconds).toEqual([0, 5, 15]);
  world.list('ab');
  expect(statesAt(world, 'b')).toEqual(['up', 'up']);
});

test('a member is called at its new address', async () => {
  const world = await MemoryFleet.start('abc');
  world.list('a', { to: 'c' });
  world.member('a').interference = failWith('node.unreachable');
  await world.read('c', { wanted: blocks.slice(0, 1) });
  world.member('c').fleet.adopt({ digest: 'moved', members: [{ name: 'a', address: 'b', isSilent: false }] });
  await world.read('c', { wanted: blocks.slice(1, 2) });
  expect(world.member('c').fleet.receivedBytes).toBe(100);
});

test('a seeder with a full disk fetches for one caller only, still reads, and seeds blocks again later', async () => {
  const world = await MemoryFleet.start('abcde');
  const owned = ownedBy(world, 'a');
  world.member('a').disk.setCapacity(0);
  for (const [at, name] of ['b', 'c', 'd'].entries()) await world.read(name, { wanted: owned.slice(at, at + 1) });
  await world.read('e', { wanted: owned.slice(0, 3) });
  expect(world.member('a').fleet.receivedBytes).toBe(0);
  await world.read('a', { wanted: owned.slice(0, 3) });
  expect(world.sentBlocks).toBe(3 + 1);
  world.member('a').disk.setCapacity(1e9);
  await world.run(world.clock.sleep(61_000));
  await world.read('b', { wanted: owned.slice(3) });
  expect(owned.filter(({ name }) => world.member('a').cache.has(name))).toEqual(owned.slice(3));
});

test('the fleet holds twice as much as one member', async () => {
  const world = await MemoryFleet.start('abcd', blocks.length / 2);
  for (const name of 'abcda') await world.read(name, { ahead: 1 });
  expect(world.sentBlocks).toBe(blocks.length);
});

test('members serve each other during an outage, and blame no seeder for what the site does not send', async () => {
  const world = await MemoryFleet.start('abcd');
  const { shared } = world.member('b');
  const wanted = blocks.slice(8);
  await world.read('a', { wanted });
  for (const number of [1, 2, 3, 4]) {
    const deleted = shared.get({ name: nameBlock([Uint8Array.of(number)]), bytes: 1 });
    await expect(world.run(deleted)).rejects.toMatchObject({ code: 'block.unavailable' });
  }
  for (const name of 'abcd') world.member(name).upstream.noteFailure(new CopysetError('site.unreachable', 'cut'));
  const down = { code: 'site.unreachable' };
  await expect(world.run(shared.requireAvailable(blocks, {}))).rejects.toMatchObject(down);
  await expect(world.read('b', { wanted: blocks.slice(0, 8) })).rejects.toMatchObject(down);
  await world.run(shared.requireAvailable(wanted, {}));
  await world.read('bcd', { wanted });
  expect(statesAt(world, 'b')).toEqual(['up', 'up', 'up', 'up']);
});

test("a team waits neither behind another team's blocks, nor behind those of its readers who have gone", async () => {
  const world = await MemoryFleet.start('ab');
  world.list('a', { to: 'ab' });
  await world.read('a');
  const { shared, cache } = world.member('b');
  // With this size, only one block is read at a time.
  const get = (team: string, wanted: typeof blocks, signal?: AbortSignal) =>
    runForTeam(team, () =>
      Promise.allSettled(wanted.map(({ name }) => shared.get({ name, bytes: 64 * MiB }, { signal }))),
    );
  const arrived = () => blocks.filter(({ name }) => cache.has(name)).length;
  const readers = new AbortController();
  const flood = get('loud', blocks, readers.signal);
  await world.run(get('quiet', blocks.slice(-1)));
  expect(arrived()).toBe(3);
  readers.abort();
  await world.run(Promise.all([flood, get('loud', blocks.slice(-2))]));
  expect(arrived()).toBe(5);
});
