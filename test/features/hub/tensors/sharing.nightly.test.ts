/** Versions of a made-up model share their tensors. `npm run bench -- weights` measures a real one. */
import { randomBytes } from 'node:crypto';
import { mkdtempDisposable, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { KiB, MiB } from '../../../../src/base/units.ts';
import { hubEndpoint } from '../../../../src/clients/hub/format/layout.ts';
import { describeClient, output } from '../../../api/s3/stock-clients/support/presence.ts';
import { TestSite } from '../../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../../support/run-command.ts';
import { startTestS3Api } from '../../../support/s3-api.ts';
import { safetensorsOf } from '../../../support/safetensors.ts';
import { hfCommand, hubClient, hubEnvironment } from '../clients.ts';
import { hubRequests, tokenOf } from '../read-requests.ts';
import { expectSharingOnLink, expectSharingOnVolumes, uploadOverS3, variantsOf } from './variants.ts';

const layers = [0, 1, 2].flatMap((layer) => [
  { name: `h.${layer}.bias`, data: randomBytes(3 * KiB) },
  { name: `h.${layer}.weight`, data: randomBytes(MiB / 2) },
]);
const model = safetensorsOf([...layers, { name: 'embedding', data: randomBytes(9 * MiB) }]);
const variants = [...variantsOf(model, ['h.1.weight', 'h.1.bias'])];

test('a variant needs only the space of its changed tensors', () => expectSharingOnVolumes(variants));

test('a link sends only the changed tensors', () =>
  expectSharingOnLink(variants, (home, variant) => uploadOverS3(home.client(), variant)));

test('the server cuts uploads by itself, also after a restart, and du shows the saving where it can', async () => {
  await using site = await TestSite.start('site');
  await site.admin.createBucket({ bucket: 'bucket' });
  for (const variant of variants.slice(0, 3)) await uploadOverS3(site.client(), variant);
  await site.stop();
  await site.start();
  const dir = ['--dir', site.directory];
  const du = async () => (await runWithText(['du', 's3://bucket', ...dir])).out;
  await expect.poll(du, { timeout: 30_000 }).toMatch(/DISTINCT +SAVED.*\n +3 +32 MiB +11 MiB +66 %/);
  expect((await runCommand(['bucket', 'cut-tensors', 'bucket', ...dir])).last).toMatchObject({ state: 'done' });

  await using other = await startTestS3Api();
  await other.put('/bucket/a', 'abc');
  const endpoint = ['--endpoint', `http://127.0.0.1:${other.server.address.port}`];
  for (const directory of [site.directory, `${site.directory}-none`]) {
    const { last } = await runCommand(['du', 's3://bucket', ...endpoint, '--dir', directory]);
    expect(last).toEqual({ where: 's3://bucket/', objects: 1, bytes: 3, uploads: 0, uploadBytes: 0 });
  }
});

describeClient({ name: 'hf', debianPackage: 'python3-venv' }, await hubClient(), (tool) => {
  test('after a default hf upload, a link sends only the changed tensors', async () => {
    // The client has no part size to choose.
    const distinct = variants.filter((variant) => variant.name !== 'another part size');
    await expectSharingOnLink(distinct, async ({ server: { endpoint, credentials } }, { file }) => {
      await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-tensors-'));
      const token = tokenOf(credentials);
      const path = join(folder.path, 'model.safetensors');
      const environment = hubEnvironment({ endpoint: hubEndpoint(endpoint, 'bucket'), token, home: folder.path });
      await writeFile(path, file);
      await output(hfCommand(tool), ['upload', 'team/model', path], environment);
      const { body } = await hubRequests(endpoint, token)('/api/models/team/model');
      return `models/team/model/${(JSON.parse(body.toString()) as { sha: string }).sha}/model.safetensors`;
    });
  });
});
