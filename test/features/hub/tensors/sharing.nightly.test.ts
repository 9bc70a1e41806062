/** Versions of a made-up model share their tensors. `npm run bench -- weights` measures a real one. */
import { expect, test } from 'vitest';
import { MiB } from '../../../../src/base/units.ts';
import { startJoinedSites, TestSite } from '../../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../../support/run-command.ts';
import { startTestS3Api } from '../../../support/s3-api.ts';
import { safetensorsOf } from '../../../support/safetensors.ts';
import { download } from '../../../support/test-edge.ts';
import { afterStep, randomWeights } from '../../../support/weights.ts';
import { describePython, hubClient } from '../clients.ts';
import {
  type Growth,
  growthAfterHfUploads,
  growthOnLink,
  growthOnVolumes,
  madeUpVariants,
  uploadOverS3,
  uploadWithHf,
} from './variants.ts';

const variants = [...madeUpVariants()];

/** Each variant may add its changed tensors and 1 % of the model's size. */
function expectSmall(growth: readonly Growth[]): void {
  for (const { name, changedBytes, fileBytes, addedBytes } of growth) {
    expect(addedBytes, name).toBeLessThanOrEqual(changedBytes + fileBytes / 100);
    expect(addedBytes, name).toBeGreaterThanOrEqual(0.9 * changedBytes);
  }
}

test('a variant needs only the space of its changed tensors', async () => expectSmall(await growthOnVolumes(variants)));

test('a link sends only the changed tensors', async () =>
  expectSmall(await growthOnLink(variants, (home, variant) => uploadOverS3(home.client(), variant))));

test('the server cuts uploads by itself, also after a restart, and du shows the saving where it can', async () => {
  await using site = await TestSite.start('site');
  await site.admin.createBucket({ bucket: 'bucket' });
  for (const variant of variants.slice(0, 3)) await uploadOverS3(site.client(), variant);
  await site.stop();
  await site.start();
  const dir = ['--dir', site.directory];
  const du = async () => (await runWithText(['du', 's3://bucket', ...dir])).out;
  await expect.poll(du, { timeout: 30_000 }).toMatch(/DISTINCT +SAVED.*\n +3 +32 MiB +11 MiB +66 %/);

  await using other = await startTestS3Api();
  await other.put('/bucket/a', 'abc');
  const endpoint = ['--endpoint', `http://127.0.0.1:${other.server.address.port}`];
  for (const directory of [site.directory, `${site.directory}-none`]) {
    const { last } = await runCommand(['du', 's3://bucket', ...endpoint, '--dir', directory]);
    expect(last).toEqual({ where: 's3://bucket/', objects: 1, bytes: 3, uploads: 0, uploadBytes: 0 });
  }
});

await describePython('hf', hubClient, (tool) => {
  test('after a default hf upload, a link sends only the changed tensors', async () =>
    expectSmall(await growthAfterHfUploads(variants, tool)));

  test('after a training step, an hf upload of shards of equal size costs under 5 %', async () => {
    await using sites = await startJoinedSites(['a', 'b'], { differences: 'always', volumes: 1 });
    await sites.a.admin.createBucket({ bucket: 'bucket' });
    await sites.a.admin.replicateBucket({ bucket: 'bucket', sites: ['b'] });
    const receivedAfter = async (shards: readonly Buffer[]) => {
      const files = shards.map((data, at) => [`${at}.safetensors`, safetensorsOf([{ name: 'weight', data }])] as const);
      const prefix = await uploadWithHf(tool, sites.a, Object.fromEntries(files));
      const repository = 's3://bucket/models/team/model/.hub/repository.json';
      expect(await runCommand(['wait', repository, '--dir', sites.a.directory])).toMatchObject({ code: 0 });
      for (const [name, file] of files)
        expect((await download(sites.b.client(), 'bucket', prefix + name)).equals(file), name).toBe(true);
      return (await sites.b.admin.status()).receivedBytes?.a ?? 0;
    };
    const first = [1, 2].map((seed) => randomWeights(seed, 8 * MiB));
    const before = await receivedAfter(first);
    const bytes = (await receivedAfter(first.map((shard) => afterStep(shard, 3)))) - before;
    expect(bytes).toBeGreaterThan(0);
    expect(bytes / (16 * MiB)).toBeLessThan(0.05);
  });
});
