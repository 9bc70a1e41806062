/** Warms four members with a real model, as in docs/operating/fleets.md, and then freezes their site. */
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { describeClient } from '../../api/s3/stock-clients/support/presence.ts';
import { digestOfObject, startDevFleet } from '../../support/dev-fleet.ts';
import { realModel } from '../../support/real-model.ts';
import { sized } from '../../support/size.ts';

const maxBytes = sized({ sample: 170, full: 340 }) * MiB;

describeClient('distilgpt2', await realModel(maxBytes), ({ path, bytes, digest }) => {
  test('every member serves a model that is larger than its cache, while the site is frozen', async () => {
    await using fleet = await startDevFleet(4, '--edge-budget', `${sized({ sample: 128, full: 256 })}MiB`);
    const { members, edge, bucket, site } = fleet;
    const key = 'llama/model.safetensors';
    await fleet.run('cp', path, `s3://${bucket}/${key}`);
    await fleet.run('warmup', `s3://${bucket}/llama`, '--edge', edge.name);
    process.kill(site.pid, 'SIGSTOP');
    console.log(`The model has ${bytes} bytes, and the site has sent ${fleet.sentBytes()}.`);
    expect(fleet.sentBytes()).toBeLessThan(1.2 * bytes);
    const readAll = () => Promise.all(members.map((member) => digestOfObject(fleet.client(member, edge), bucket, key)));
    // The members read once before they notice the silence, and once afterwards.
    expect(await readAll()).toEqual(members.map(() => digest));
    for (const member of members)
      await expect.poll(() => fleet.statusOf(member), { timeout: 60_000 }).toMatchObject({ state: 'disconnected' });
    expect(await readAll()).toEqual(members.map(() => digest));
  });
});
