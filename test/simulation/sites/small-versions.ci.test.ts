/** A link reads the state of a small version once, and asks the volumes for its blocks instead of reading them. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import type { BlockAddress } from '../../../src/contracts/storage/block-address.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import {
  tombstonePut,
  type VersionRecord,
  versionCodec,
  versionKey,
} from '../../../src/store/catalog/records/version.ts';
import { trashBlocks } from '../../../src/store/catalog/trash.ts';
import type { MemoryVolume } from '../../../src/store/volume/memory/memory-volume.ts';
import type { Volume } from '../../../src/store/volume/volume.ts';
import { deleteBlock } from '../../support/delete-block.ts';
import { countBlocks, countRecords } from './checks.ts';
import { contentOf, type Story, tell } from './story.ts';
import { putObject } from './workload.ts';
import { bucket } from './world.ts';

function replicaOf(sites: Story) {
  const { running, disks } = sites.site('b');
  return { ...present(running, 'site b'), volume: [...disks.volumes.values()][0] as MemoryVolume };
}

function versionsIn(sites: Story, site: string): readonly VersionRecord[] {
  return sites.history.stateOf(sites.site(site)).versions;
}

test('a new small version costs the replica three reads of its catalog, and none of its volumes', () =>
  tell({}, async (sites) => {
    const count = 300;
    await sites.replicate('b');
    await sites.inSync('b');
    sites.network.isolated.add('b');
    for (let at = 0; at < count; at++) await sites.put(`key-${at}`);
    const { costOf, volume } = replicaOf(sites);
    const read = volume.read.bind(volume);
    let volumeReads = 0;
    volume.read = (...request) => {
      volumeReads += 1;
      return read(...request);
    };
    sites.network.isolated.clear();
    const { calls } = await costOf(() => sites.until('all have arrived', () => sites.keys('b').length === count));
    // The link reads the version, its tombstone, and the trash for its block. The rest does not grow with the count.
    expect(Math.floor(calls / count)).toBe(3);
    expect(volumeReads).toBe(0);
  }));

test.each(['removed', 'changed'])('a version that is %s between the read and the commit stays so', (what) =>
  // The test commits in place of a link from a second writer, which the usual checks of commits would not expect.
  tell({ onCommit: () => undefined }, async (sites) => {
    await sites.replicate('b');
    await sites.inSync('b');
    const { volume, context } = replicaOf(sites);
    const { id } = (await findBucket(context.kv, bucket)).record;
    const put = volume.put.bind(volume);
    volume.put = async (...request) => {
      volume.put = put;
      const version = present(versionsIn(sites, 'a')[0], 'the version');
      const changed = { key: versionKey(id, version), value: versionCodec.encode({ ...version, changeCount: 7 }) };
      await context.kv.commit({
        put: [what === 'removed' ? tombstonePut(id, version, version.modifiedAtMs) : changed],
      });
      return await put(...request);
    };
    await sites.put('first');
    await sites.put('second');
    await sites.until('the link has gone on', () => sites.keys('b').includes('second'));
    const first = versionsIn(sites, 'b').filter(({ key }) => key === 'first');
    expect(first.map(({ changeCount }) => changeCount)).toEqual(what === 'removed' ? [] : [7]);
    expect(countRecords(sites.site('b'), 'tombstone')).toBe(what === 'removed' ? 1 : 0);
    expect(sites.logs.filter((line) => line.includes('conflict'))).toEqual([]);
  }),
);

test('a block that the replica has does not cross the link', () =>
  tell({}, async (sites) => {
    await sites.replicate('b');
    await sites.put('original');
    await sites.inSync('b');
    const before = sites.network.blockBytes;
    await putObject(sites.store(), 'twin', contentOf('original'));
    await sites.inSync('b');
    expect(sites.network.blockBytes).toBe(before);
  }));

test('a block arrives although a volume wrongly claims to have it', () =>
  tell({}, async (sites) => {
    await sites.replicate('b');
    await sites.inSync('b');
    const claimed: BlockAddress[] = [];
    const hasCopies: Volume['hasCopies'] = async (addresses) => addresses.map((address) => claimed.push(address) > 0);
    Object.assign(replicaOf(sites).volume, { hasCopies });
    await sites.put('key');
    await sites.inSync('b');
    expect(claimed).toHaveLength(1);
    expect(await sites.read('b', 'key')).toEqual(contentOf('key'));
  }));

test.each([100, 100_000])('a block that the source has lost is used although it seemed absent (%i bytes)', (bytes) =>
  tell({}, async (sites) => {
    await sites.replicate('b');
    await sites.put('original', bytes);
    await sites.inSync('b');
    sites.network.isolated.add('b');
    await putObject(sites.store(), 'twin', contentOf('original', bytes));
    for (const volume of sites.site('a').disks.volumes.values())
      for (const { address } of await volume.list({ limit: 1_000 })) await deleteBlock(volume, address);
    const hasCopies: Volume['hasCopies'] = async (addresses) => addresses.map(() => false);
    Object.assign(replicaOf(sites).volume, { hasCopies });
    sites.network.isolated.clear();
    await sites.until('the version has arrived', () => sites.keys('b').includes('twin'));
    expect(await sites.read('b', 'twin')).toEqual(contentOf('original', bytes));
  }),
);

test('a block leaves the trash before it arrives, and survives the passes that run meanwhile', () =>
  tell({}, async (sites) => {
    await sites.replicate('b');
    await sites.inSync('b');
    sites.network.isolated.add('b');
    await sites.put('key', 2_000);
    const { blocks, classId } = present(versionsIn(sites, 'a')[0], 'the version');
    const names = blocks.map(({ name }) => name).toSorted();
    const trash = names.map((name) => ({ name, classId }));
    expect(await trashBlocks(replicaOf(sites).context.kv, trash, 0)).toBe(2);
    sites.network.bytesPerSecond = 200;
    sites.network.isolated.clear();
    await sites.until('the trash is empty', () => countRecords(sites.site('b'), 'trash') === 0);
    await sites.clock.sleep(1_000);
    expect(countBlocks(sites.site('b'))).toBe(0);
    await sites.collect('b');
    await sites.inSync('b');
    await sites.collect('b');
    sites.network.isolated.add('a');
    expect(await sites.read('b', 'key')).toEqual(contentOf('key', 2_000));
  }));
