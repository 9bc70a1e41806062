import { expect, test } from 'vitest';
import { asBuffer, hex, utf8 } from '../../../base/bytes.ts';
import { seededRandom } from '../../../base/random.ts';
import { rootKeyFileName } from '../../../contracts/admin/root-key-file.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';
import { MemoryDisk } from '../../disk/memory/memory-disk.ts';
import { findSecrets, type KeyPlace, sharesFileName, spreadSecret } from './key-shares.ts';
import { chooseHolders } from './root-key-holders.ts';

const secret = 'the secret of this test';

function placeOf(disk: MemoryDisk, id = disk.root): KeyPlace {
  return { id, use: (work) => work(disk).catch(() => undefined) };
}

function newDisks(count: number): MemoryDisk[] {
  return Array.from({ length: count }, (_, at) => new MemoryDisk({ root: `/disk${at}` }));
}

let seed = 0;

function spread(holders: readonly MemoryDisk[], others: readonly MemoryDisk[] = []): Promise<boolean> {
  const places = { groups: holders.map((disk) => [placeOf(disk)]), others: others.map((disk) => placeOf(disk)) };
  return spreadSecret(places, utf8(secret), seededRandom(++seed));
}

async function rebuild(...disks: readonly MemoryDisk[]): Promise<string[]> {
  const { secrets } = await findSecrets(disks.map((disk) => placeOf(disk)));
  return [...new Set(secrets.map((bytes) => asBuffer(bytes).toString().trimEnd()))];
}

async function expectPairsRebuild(disks: readonly MemoryDisk[]): Promise<void> {
  for (const [at, disk] of disks.entries())
    for (const other of disks.slice(at + 1)) expect(await rebuild(disk, other)).toContain(secret);
}

async function textOf(disk: MemoryDisk): Promise<string> {
  const files = await Promise.all((await disk.list('')).map((name) => readWholeFile(disk, name)));
  return files.map((bytes) => asBuffer(bytes ?? new Uint8Array()).toString()).join();
}

test.each([2, 3, 4, 5, 9])('of %i volumes, one reveals nothing, and any two rebuild the secret', async (count) => {
  const disks = newDisks(count);
  expect(await spread(disks)).toBe(true);
  await expectPairsRebuild(disks);
  for (const disk of disks) {
    expect(await rebuild(disk, disk)).toEqual([]);
    for (const text of [secret, hex(utf8(secret))]) expect(await textOf(disk)).not.toContain(text);
    // With one pad for all bits, two parts of one share would give the secret.
    const [{ parts }] = JSON.parse(await textOf(disk)).shares as [{ parts: string[] }];
    expect(new Set(parts.map((part) => part.slice(-32))).size).toBe(parts.length);
    const differences = parts.flatMap((left) => parts.map((right) => BigInt(`0x${left}`) ^ BigInt(`0x${right}`)));
    expect(differences.map((each) => each.toString(16)).join()).not.toContain(hex(utf8(secret)));
  }
});

test('intact shares stay, and that of a volume which has left unseen fits no other', async () => {
  const [gone, ...rest] = newDisks(3) as [MemoryDisk, MemoryDisk, MemoryDisk];
  await spread([gone, ...rest]);
  const before = await textOf(gone);
  await spread([gone, ...rest]);
  expect(await textOf(gone)).toBe(before);
  await spread(rest);
  for (const disk of rest) expect(await rebuild(gone, disk)).toEqual([]);
  await expectPairsRebuild(rest);
});

test('a flipped bit in a share is detected, and the share is replaced', async () => {
  const disks = newDisks(2) as [MemoryDisk, MemoryDisk];
  await spread(disks);
  const bytes = (await readWholeFile(disks[0], sharesFileName)) ?? new Uint8Array();
  const at = asBuffer(bytes).indexOf('"parts"') + 40;
  disks[0].corrupt(sharesFileName, at, utf8(bytes[at] === 0x30 ? '1' : '0'));
  expect(await findSecrets(disks.map((disk) => placeOf(disk)))).toMatchObject({ secrets: [], damaged: ['/disk0'] });
  await spread(disks);
  expect(await rebuild(...disks)).toEqual([secret]);
});

test('plain copies and old shares stay until two volumes have taken new shares', async () => {
  const [working, full] = newDisks(2) as [MemoryDisk, MemoryDisk];
  await replaceFile(working, rootKeyFileName, utf8(secret));
  full.setCapacity(0);
  expect(await spread([working, full])).toBe(false);
  expect(await rebuild(working)).toEqual([secret]);
});

test.each([
  { change: 'a volume leaves', before: 4, after: 3 },
  { change: 'one volume is left', before: 2, after: 1 },
  { change: 'a second volume comes', before: 1, after: 2 },
  { change: 'the volumes have plain copies', before: 0, after: 3 },
])('a power cut at any point leaves the secret recoverable when $change', async ({ before, after }) => {
  for (let steps = 0, isDone = false; !isDone; steps++) {
    const disks = newDisks(Math.max(before, after));
    await spread(disks.slice(0, before));
    if (before === 0) for (const disk of disks) await replaceFile(disk, rootKeyFileName, utf8(secret));
    void spread(disks.slice(0, after), disks.slice(after)).then(() => {
      isDone = steps > 0;
    });
    // Each call of a disk in memory takes a few ticks of the microtask queue.
    for (let step = 0; step < 3 * steps; step++) await Promise.resolve();
    const wasDone: boolean = isDone;
    const rebooted = disks.map((disk) => disk.powerCut(seededRandom(++seed)));
    expect(await rebuild(...rebooted)).toContain(secret);
    await expectPairsRebuild(rebooted.slice(0, after));
    expect(await spread(rebooted.slice(0, after), rebooted.slice(after))).toBe(true);
    for (const disk of rebooted.slice(after)) expect(await disk.list('')).toEqual([]);
    for (const disk of rebooted.slice(0, after)) expect((await textOf(disk)).includes(secret)).toBe(after === 1);
    isDone = wasDone;
  }
});

test('volumes on one disk get one share, and a volume that is away keeps the last one from getting the key', () => {
  const places = ['a', 'b', 'c'].map((id) => placeOf(new MemoryDisk(), id));
  const groupsOf = (...entries: readonly (readonly [disk: string, state?: 'lost' | 'draining'])[]) =>
    chooseHolders(
      places,
      entries.map(([disk, state = 'active' as const], at) => ({
        id: 'abc'.charAt(at),
        state,
        domain: ['site', 'zone', 'rack', 'node', disk] as const,
        cause: state === 'lost' ? 'offline' : undefined,
      })),
    ).groups.map((group) => group.map(({ id }) => id).join(''));
  expect(groupsOf(['1'], ['1'], ['2'])).toEqual(['ab', 'c']);
  expect(groupsOf(['1'], ['1'], ['2', 'draining'])).toEqual(['a', 'b']);
  expect(groupsOf(['1'], ['2'], ['3', 'lost'])).toEqual(['a', 'b']);
  expect(groupsOf(['1'], ['2', 'lost'])).toEqual(['a', 'b']);
});
