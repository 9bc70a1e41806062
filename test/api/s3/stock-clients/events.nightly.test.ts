/** Follows the page on events with OpenSSL and the AWS CLI. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Receiver } from '../../../features/events/receiver.ts';
import { TestSite } from '../../../support/joined-sites.ts';
import { awsEnvironment, pythonTool, run } from './python-tool.ts';
import { describeClient } from './support/presence.ts';

const page = await readFile(new URL('../../../../docs/operating/events.md', import.meta.url), 'utf8');
const [createSecret = '', chooseEvents = ''] = [...page.matchAll(/```sh\n(.*?)```/gs)].map(([, block]) => block);

describeClient('awscli', await pythonTool('awscli'), ({ python }) => {
  test('a secret is created, and the chosen events arrive', async () => {
    await using receiver = await Receiver.start();
    const { webhooks, webhookSecrets } = receiver.settings;
    await run('sh', ['-c', createSecret.replace('/etc/copyset/webhooks', webhookSecrets)], process.env);
    receiver.secret = (await readFile(join(webhookSecrets, 'indexer'), 'utf8')).trim();
    await using site = await TestSite.start('a', { webhooks: webhooks.replace('hook', 'indexer'), webhookSecrets });
    const s3 = site.client();
    await s3.createBucket({ Bucket: 'models' });
    const environment = awsEnvironment({ endpoint: site.server.endpoint, ...site.server.credentials });
    const command = chooseEvents.replace(/^aws/, `'${python}' -m awscli`);
    expect(await run('/bin/sh', ['-c', command], environment)).toMatchObject({ code: 0, err: '' });
    for (const Key of ['a.txt', 'b.safetensors']) await s3.putObject({ Bucket: 'models', Key, Body: 'data' });
    await expect.poll(() => receiver.lines, { timeout: 30_000 }).toEqual(['ObjectCreated:Put b.safetensors']);
  });
});
