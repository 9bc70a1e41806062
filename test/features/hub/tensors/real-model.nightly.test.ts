/** Versions of distilbert/distilgpt2 share their tensors. The test downloads 350 MB from huggingface.co once. */
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished, test } from 'vitest';
import { hubEndpoint } from '../../../../src/clients/hub/format/layout.ts';
import { describeClient, output } from '../../../api/s3/stock-clients/support/presence.ts';
import { realModel } from '../../../support/real-model.ts';
import { hfCommand, hubClient, hubEnvironment } from '../clients.ts';
import { hubRequests, tokenOf } from '../read-requests.ts';
import { expectSharingOnLink, expectSharingOnVolumes, variantsOf } from './variants.ts';

const name = 'model.safetensors';

async function prepare() {
  const model = await realModel();
  if ('missing' in model) return model;
  const client = await hubClient();
  return 'missing' in client ? client : { ...model, ...client };
}

describeClient({ name: 'distilgpt2', debianPackage: 'python3-venv' }, await prepare(), (tool) => {
  const changed = ['transformer.h.3.mlp.c_fc.weight', 'transformer.h.3.ln_1.bias'] as const;
  const variants = async () => variantsOf(await readFile(join(tool.folder, name)), changed);

  test('a variant needs only the space of its changed tensors', async () => expectSharingOnVolumes(await variants()));

  test('after a default hf upload, a link sends only the changed tensors', async () => {
    const root = await mkdtemp(join(tmpdir(), 'copyset-tensors-'));
    onTestFinished(() => rm(root, { recursive: true }));
    // The client has no part size to choose.
    const distinct = (await variants()).filter((variant) => variant.name !== 'another part size');
    await expectSharingOnLink(distinct, async ({ server: { endpoint, credentials } }, { file }) => {
      const token = tokenOf(credentials);
      const home = await mkdtemp(join(root, 'home-'));
      const environment = hubEnvironment({ endpoint: hubEndpoint(endpoint, 'bucket'), token, home });
      await writeFile(join(root, name), file);
      await output(hfCommand(tool), ['upload', 'team/model', join(root, name)], environment);
      const { body } = await hubRequests(endpoint, token)('/api/models/team/model');
      return `models/team/model/${(JSON.parse(body.toString()) as { sha: string }).sha}/${name}`;
    });
  });
});
