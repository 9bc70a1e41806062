import { expect, test } from 'vitest';
import { deleteBlock } from '../../../../test/support/delete-block.ts';
import { sized } from '../../../../test/support/size.ts';
import { startHdfs, whyNoHdfs } from '../../../../tools/engines/hdfs.ts';
import { systemClock } from '../../../base/clock.ts';
import { systemRandom } from '../../../base/random.ts';
import { openWebHdfs } from '../../../clients/webhdfs/open-webhdfs.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import { readWholeBlock } from '../read-block.ts';
import { type SealedBlock, sealBlock } from '../stored-form.ts';
import { createHdfsVolume, openHdfsVolume } from './open-hdfs-volume.ts';
import { placeVolume } from './place.ts';

const count = sized({ sample: 5_000, full: 1_000_000 });
const atOnce = 4000;
const storeId = '00000000000000aa' as StoreId;
const missing = await whyNoHdfs();
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;

function blockOf(number: number): SealedBlock {
  const payload = Buffer.alloc(4096);
  payload.writeUInt32LE(number);
  return sealBlock([payload], 3);
}

async function inParallel(total: number, work: (number: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  const worker = async () => {
    while (next < total) await work(next++);
  };
  await Promise.all(Array.from({ length: atOnce }, worker));
}

test.skipIf(missing !== undefined)(
  `${count} small blocks need few files, also when half of them are deleted${skipped}`,
  async () => {
    const hdfs = await startHdfs();
    const client = () =>
      openWebHdfs({ nameNodes: hdfs.nameNodes, user: 'ann', clock: systemClock, random: systemRandom });
    const open = () =>
      openHdfsVolume({
        place: placeVolume({ client: client(), root: '/v' }),
        storeId,
        capacityBytes: 2 ** 40,
        clock: systemClock,
        limits: { maxCalls: atOnce },
      });
    const observer = client();
    try {
      await createHdfsVolume({
        place: { client: observer, root: '/v' },
        storeId,
        clock: systemClock,
        random: systemRandom,
      });
      const volume = await open();
      await inParallel(count, (number) => volume.put(blockOf(number)));
      expect((await observer.summarize('/v')).files).toBeLessThan(Math.max(200, (5000 * count) / 1_000_000));
      await inParallel(count / 2, (number) => deleteBlock(volume, blockOf(number).address));
      expect((await observer.summarize('/v')).files).toBeLessThan(Math.max(200, (5000 * count) / 1_000_000));
      await volume.close();
      const again = await open();
      expect(again.blocks).toBe(count / 2);
      const last = blockOf(count - 1);
      expect(await readWholeBlock(again, last.address)).toEqual(new Uint8Array(last.payload[0] as Uint8Array));
      await again.close();
    } finally {
      observer.close();
      await hdfs.stop();
    }
  },
);
