/** A fleet reads the real steps of a training, each as soon as it has been saved. */
import { expect, test } from 'vitest';
import { S3Client } from '../../support/client.ts';
import { digestOf, digestOfObject, startDevFleet } from '../../support/dev-fleet.ts';
import { describeTraining, shareSent } from '../sites/training/measure.ts';
import { filesOf, partsOf } from '../sites/training/steps.ts';

await describeTraining((training) => {
  test('four members read the next step for less than 6 %', async () => {
    await using fleet = await startDevFleet(4);
    fleet.link.quality = { bytesPerSecond: 100e6, delayMs: 5 };
    using trainer = new S3Client(fleet.site);
    const readers = fleet.members.map((member) => fleet.client(member));
    const saveAndRead = async (step: number) => {
      const files = await filesOf(training, 'safetensors', step);
      return await shareSent(fleet.link, files, async () => {
        for (const { key, body } of files) {
          await trainer.putParts(fleet.bucket, key, partsOf(body));
          const digests = await Promise.all(readers.map((reader) => digestOfObject(reader, fleet.bucket, key)));
          expect(digests).toEqual(Array(4).fill(await digestOf([body])));
        }
      });
    };
    expect(await saveAndRead(1)).toBeGreaterThan(1);
    expect(await saveAndRead(2)).toBeLessThan(0.06);
  });
});
