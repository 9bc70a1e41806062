/** The short test for CI. s3-services.long.test.ts has the whole suite, for more services. */
import { expect, test } from 'vitest';
import { equalBytes } from '../../../src/base/bytes.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { readWholeBlock } from '../../../src/store/volume/read-block.ts';
import { sealBlock } from '../../../src/store/volume/stored-form.ts';
import { minio } from '../../../tools/engines/s3-services.ts';
import { describeS3Service } from './s3-service.ts';

await describeS3Service(minio, ({ openNew }) => {
  test('passes the probe, and stores small and large blocks', async () => {
    const volume = await openNew();
    for (const length of [1000, 2_000_000]) {
      const bytes = seededRandom(length).bytes(length);
      const block = sealBlock([bytes], 3, 'blake3');
      await volume.put(block);
      expect(equalBytes(await readWholeBlock(volume, block.address), bytes)).toBe(true);
    }
    await volume.close();
  });
});
