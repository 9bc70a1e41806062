import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { systemClock as clock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import { MiB } from '../../base/units.ts';
import { nameBlock } from '../../contracts/storage/block-name.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import { versionCodec, versionKey } from '../../store/catalog/records/version.ts';
import { MemoryKv } from '../../store/kv/memory/memory-kv.ts';
import { BaseFinder } from '../sites/blocks/bases/base-finder.ts';
import { EdgeBases, type EdgeBasesOptions } from './bases.ts';
import type { SyncAnswer } from './site/messages.ts';

const bucket = '0123456789abcdef' as BucketId;
const block = { name: nameBlock([Buffer.from('weights')]), bytes: 8 * MiB };
const name = { key: 'model.pt', stamp: 1, site: 0 };
const unimportant = { homeEpoch: 0, isNull: true, isDeleteMarker: false, modifiedAtMs: 0, etag: '', metadata: {} };
const version = { ...name, ...unimportant, classId: 0, blocks: [block, block], bytes: 2 * block.bytes };

test('the blocks of a version that the view lacks wait for it once, and then get their base', async () => {
  const base = { classId: 0, ranges: [], read: async () => undefined };
  const search = vi.spyOn(BaseFinder.prototype, 'find').mockResolvedValue(base);
  onTestFinished(() => search.mockRestore());
  const kv = new MemoryKv({ random: seededRandom(1) });
  const catchUp = vi.fn(async () => {
    await nextIteration();
    await kv.commit({ put: [{ key: versionKey(bucket, name), value: versionCodec.encode(version) }] });
  });
  const view = { catchUp, nameOf: () => 'models' };
  // Only the real search would use the other parts of the edge.
  const bases = new EdgeBases({
    kv,
    view,
    clock,
    downloader: { wantsDifferences: true },
  } as unknown as EdgeBasesOptions);
  bases.noteAnswer({ forbidsBases: false } as SyncAnswer);

  const found = await Promise.all([0, block.bytes].map((at) => bases.find({ ...block, of: { bucket, ...name, at } })));
  expect(found).toEqual([base, base]);
  expect(catchUp).toHaveBeenCalledExactlyOnceWith({ bucket: 'models' });
});
