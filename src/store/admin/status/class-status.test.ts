import { describe, expect, test } from 'vitest';
import { status, volume } from '../../../../test/support/admin-data.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import type { BlockName } from '../../../contracts/storage/block-name.ts';
import { parseCode } from '../../../contracts/storage/erasure-code.ts';
import { listBuckets, placeBucket } from '../../catalog/buckets.ts';
import { moveKey } from '../../catalog/records/move.ts';
import { enqueueRepairs } from '../../catalog/repair-queue.ts';
import { classesInUse } from '../../maintenance/removal-plan.ts';
import { changeVolumes } from '../../replica/change-volumes.ts';
import { classWithCode } from '../../replica/coded-classes.ts';
import { haveLastCopies, withoutVolumes } from '../../replica/core/may-fail.ts';
import { readHoldings } from '../../replica/holdings.ts';
import type { SurvivalQuestion } from '../../replica/survival.ts';
import type { RegisteredVolume } from '../../replica/volume-registry.ts';
import type { Storage } from '../../startup/storage.ts';
import { refuseTooFewForCodes } from '../nodes/node-checks.ts';
import { StoredSpace } from './class-space.ts';
import { classStatuses, withJournalSurvival } from './class-status.ts';
import { codeProblems, dependsOnOneNode } from './code-problems.ts';
import { judgeSafety } from './safety.ts';
import { siteSurvival } from './survival.ts';

const name = `${'ab'.repeat(32)}1e` as BlockName;
const idsOf = (disks: readonly RegisteredVolume[]) => disks.map(({ entry }) => entry.id);

/** Starts a store with a coded bucket. `nodes` has one letter for each disk, which is the name of its node. */
async function startCoded(code: string, nodes: string) {
  const memory = await startMemoryStorage({ volumes: nodes.length });
  const storage = { ...memory, layouts: memory.repair.layouts };
  const disks = storage.registry.all();
  for (const [at, disk] of disks.entries()) {
    disk.node = nodes.charAt(at);
    disk.entry = { ...disk.entry, domain: ['site', 'zone', 'rack', disk.node, `disk${at}`] };
  }
  const entries = disks.map(({ entry }) => entry);
  await changeVolumes(storage.kv, () => entries);
  const classId = await classWithCode(storage.kv, { code: parseCode(code) });
  await storage.store.createBucket('models', { classId });
  const serving = [...new Set(nodes)].map((node) => ({ name: node, cannotReach: [] }));
  const ask = async () => ({ serving, holdings: await readHoldings(storage, {}) });
  const survival = async (more: Partial<SurvivalQuestion> = {}) =>
    siteSurvival(storage, { ...(await ask()), ...more }, {});
  const report = async (journalCount = 0) => {
    const volumes = entries.map(({ id }) => ({ ...volume(id), id, freeBytes: 1000 }));
    const journals = entries
      .slice(0, journalCount)
      .map(({ id, path }) => ({ volume: id, path, state: 'ok', revision: 1, bytes: 1 }) as const);
    const catalog = withJournalSurvival({ ...status.catalog, journals }, volumes);
    const facts = { volumes, catalog, buckets: await listBuckets(storage.kv), space: new StoredSpace(storage.repair) };
    const classes = await classStatuses(storage, { ...facts, question: await ask() }, {});
    return { classes, issues: codeProblems(storage, classes, catalog) };
  };
  return { storage, disks, entries, classId, survival, report };
}

async function lose({ repair, layouts }: Storage, disks: readonly RegisteredVolume[]): Promise<void> {
  for (const disk of disks) disk.entry = { ...disk.entry, state: 'lost' };
  await changeVolumes(repair.kv, () => disks.map(({ entry }) => entry));
  await layouts.refreshAll();
}

describe('three nodes with 5+4', () => {
  test('can spare one node, but none while a block lacks the fragments of another', async () => {
    const { storage, disks, classId, survival, report } = await startCoded('5+4', 'aaabbbccc');
    expect(await survival()).toMatchObject({ nodesForReads: 1, nodesForWrites: 1, volumes: 4 });
    expect(await survival({ without: ['b'] })).toMatchObject({ nodesForReads: 0, nodesForWrites: 0, volumes: 1 });
    await enqueueRepairs(storage.kv, [{ name, classId, volumes: idsOf(disks.slice(0, 3)) }], 0);
    expect(await survival({ without: ['b'] })).toMatchObject({ nodesForReads: -1 });
    expect(await survival({ without: ['a'] })).toMatchObject({ nodesForReads: 0 });
    expect((await report()).classes).toMatchObject([{ survives: { volumes: 1 }, incompleteBlocks: 1 }]);
  });

  test('count no restored volume for reads, and no full one for writes', async () => {
    const { storage, disks, survival } = await startCoded('5+4', 'aaabbbccc');
    const holdings = withoutVolumes(await readHoldings(storage, {}), idsOf(disks.slice(0, 2)));
    expect(await survival({ holdings })).toMatchObject({ nodesForReads: 0, volumes: 2 });
    for (const [at, nodesForWrites] of [0, -1].entries()) {
      (disks[at] as RegisteredVolume).isFull = true;
      expect(await survival()).toMatchObject({ nodesForReads: 1, nodesForWrites });
    }
  });
});

describe('six disks with 4+2', () => {
  test('survive two failures, and the third disk is not given up', async () => {
    const { storage, disks, classId, report } = await startCoded('4+2', 'aaaaaa');
    const layouts = [await storage.layouts.current(classId)];
    for (const [at, disk] of disks.slice(0, 3).entries()) {
      disk.isOffline = true;
      expect((await report()).classes).toMatchObject([{ survives: { volumes: 1 - at } }]);
      expect(haveLastCopies({ ...(await readHoldings(storage, {})), layouts }, [disk.entry.id])).toBe(at === 2);
    }
  });

  test('promise no more than the journals survive, and ignore what may be garbage', async () => {
    const { storage, classId, report } = await startCoded('4+2', 'aaaaaa');
    await enqueueRepairs(storage.kv, [{ name, classId, volumes: [] }], 0);
    expect(await report(5)).toMatchObject({
      classes: [{ erasure: '4+2', spaceFactor: 1.5, usableBytes: 4000, survives: { volumes: 2 }, incompleteBlocks: 0 }],
      issues: [],
    });
    expect(await report(4)).toMatchObject({
      classes: [{ survives: { volumes: 1 } }],
      issues: [{ code: 'catalog.few_journals' }],
    });
  });

  test('keep the class in use until its objects have moved and its uploads have ended', async () => {
    const { storage, classId } = await startCoded('4+2', 'aaaaaa');
    const place = (to: number) =>
      placeBucket(storage.kv, 'models', { placement: { classId: to, copies: 3, writeQuorum: 2 }, stamp: to });
    await storage.store.createUpload('models', 'large', { headers: { metadata: {} } });
    await place(4);
    const { id } = await place(3);
    expect(await classesInUse(storage, {})).toEqual(new Set([3, 4, classId]));
    await storage.kv.commit({ delete: [moveKey(id)] });
    expect(await classesInUse(storage, {})).toEqual(new Set([3, classId]));
  });
});

test('a drain may leave no hole and no crowded node, but the loss of a node may crowd the others', async () => {
  const { storage, disks, entries, classId, report } = await startCoded('3+3', 'aabbcccc');
  const placed = { volumes: entries, layouts: await storage.layouts.loadAll() };
  const remove = (node: string) => () => {
    const ids = idsOf(disks.filter((disk) => disk.node === node));
    refuseTooFewForCodes(storage, { node, ids, classes: new Set([classId]) }, placed);
  };
  expect(remove('c')).toThrow('4 disks are too few for the code 3+3');
  expect(remove('a')).toThrow('one node would have 4 fragments');
  for (const disk of disks.slice(0, 2)) disk.isOffline = true;
  expect(remove('a')).not.toThrow();
  for (const disk of disks.slice(0, 2)) disk.entry = { ...disk.entry, state: 'lost' };
  expect((await report()).issues).toMatchObject([{ code: 'volume.crowded' }]);
});

test.each([
  ['aaabbbcc', 'Your data is safe'],
  ['aaaabbcc', 'not safe from a node failure'],
])('3+3 on the disks %s after the loss of node c: %s', async (nodes, text) => {
  const { storage, disks, report } = await startCoded('3+3', nodes);
  const { classes } = await report();
  await lose(storage, disks.slice(-2));
  const { summary } = judgeSafety({
    bucketCount: 1,
    lost: { blocks: 0, objects: 0, examples: [] },
    underReplicatedBlocks: 0,
    volumes: [],
    state: 'serving',
    catalog: { ...status.catalog, journals: [] },
    classes,
    copies: [],
    sharesOneDisk: false,
    dependsOnOneNode: dependsOnOneNode(storage, classes),
  });
  expect(summary).toContain(text);
});

test('missing disks are not taken for a crowded node', async () => {
  const { storage, disks, report } = await startCoded('2+2', 'abcd');
  const { classes } = await report();
  await lose(storage, disks.slice(-1));
  expect(dependsOnOneNode(storage, classes)).toBe(false);
});

test('the size of a class is unknown if the volumes have data that no sample has seen', async () => {
  const space = new StoredSpace((await startMemoryStorage({ volumes: 3 })).repair);
  expect(await space.byClass([{ liveBytes: 0 }], {})).toEqual(new Map());
  expect(await space.byClass([{ liveBytes: 1000 }], {})).toBeUndefined();
});
