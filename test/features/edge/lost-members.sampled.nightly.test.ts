/** Four processes download a real model, and two of them fail on the way. */
import type { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { describeClient } from '../../api/s3/stock-clients/support/presence.ts';
import { digestOf, startDevFleet } from '../../support/dev-fleet.ts';
import { realModel } from '../../support/real-model.ts';
import { sized } from '../../support/size.ts';

const maxBytes = sized({ sample: 170, full: 340 }) * MiB;

describeClient('distilgpt2', await realModel(maxBytes), (model) => {
  test('two members finish while one is killed and one frozen, and the model crosses at most twice', async () => {
    await using fleet = await startDevFleet(4);
    const object = { Bucket: fleet.bucket, Key: 'model.safetensors' };
    await fleet.run('cp', model.path, `s3://${object.Bucket}/${object.Key}`);
    const victims = fleet.members.slice(0, 2);
    let sentAtFailure: number | undefined;
    async function* download(member: (typeof victims)[number]): AsyncGenerator<Uint8Array> {
      for await (const piece of (await fleet.client(member).getObject(object)).Body as Readable) {
        if (sentAtFailure === undefined && fleet.sentBytes() > model.bytes / 3) {
          sentAtFailure = fleet.sentBytes();
          for (const [at, { pid }] of victims.entries()) process.kill(pid, at === 0 ? 'SIGKILL' : 'SIGSTOP');
        }
        yield piece;
      }
    }
    for (const victim of victims) digestOf(download(victim)).catch(() => undefined);
    const digests = await Promise.all(fleet.members.slice(2).map((member) => digestOf(download(member))));
    expect(digests).toEqual([model.digest, model.digest]);
    expect(sentAtFailure).toBeLessThan(model.bytes);
    const ratio = fleet.sentBytes() / model.bytes;
    process.stdout.write(`The site has sent ${ratio.toFixed(3)} times the model.\n`);
    expect(ratio).toBeLessThanOrEqual(2);
  });
});
