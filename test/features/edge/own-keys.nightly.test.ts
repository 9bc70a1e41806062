/** Stock clients with four different keys load a real model on four members at once. */
import { createReadStream } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { hubEndpoint } from '../../../src/contracts/hub/layout.ts';
import { makeToken } from '../../../src/contracts/hub/tokens.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { pythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../../api/s3/stock-clients/support/presence.ts';
import { placesWith, readFiles } from '../../store/encryption/support.ts';
import { type DevFleet, digestOf, startDevFleet } from '../../support/dev-fleet.ts';
import { realModel } from '../../support/real-model.ts';
import { sized } from '../../support/size.ts';
import { statusOf } from '../../support/test-edge.ts';
import { hfCommand, hubClient, hubEnvironment } from '../hub/clients.ts';
import { askForPlan } from './ask-for-plan.ts';

const name = 'model.safetensors';
const Key = `gpt/${name}`;

/** `home` is a folder for the client's files. */
type Client = { readonly endpoint: string; readonly key: AccessKey; readonly home: string };

function createReader({ admin }: DevFleet, user: string, bucket: string): Promise<AccessKey> {
  const Resource = [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`];
  const Statement = [{ Effect: 'Allow', Action: ['s3:GetObject', 's3:ListBucket'], Resource }];
  return admin.createKey({ name: user, policy: JSON.stringify({ Version: '2012-10-17', Statement }) });
}

async function awsCopy({ endpoint, key, home }: Client, ...args: readonly string[]) {
  const credentials = { AWS_ACCESS_KEY_ID: key.accessKeyId, AWS_SECRET_ACCESS_KEY: key.secretAccessKey };
  const env = { PATH: process.env.PATH, HOME: home, AWS_DEFAULT_REGION: 'us-east-1', ...credentials };
  const aws = await pythonTool('awscli');
  if ('missing' in aws) throw new Error(aws.missing);
  return await output(
    aws.python,
    ['-m', 'awscli', '--endpoint-url', endpoint, 's3', 'cp', '--only-show-errors', ...args],
    env,
  );
}

function rootAtSite({ site, scratch }: DevFleet): Client {
  return { endpoint: site.endpoint, key: site, home: scratch };
}

const maxBytes = sized({ sample: 64, full: 340 }) * MiB;

describeClient('a real model', await realModel(maxBytes), (model) => {
  /** `load` must put the model into the client's folder. */
  async function loadEverywhere(fleet: DevFleet, load: (client: Client) => Promise<unknown>): Promise<Client[]> {
    const clients: Client[] = [];
    for (const { name: user, endpoint } of fleet.members)
      clients.push({ endpoint, key: await createReader(fleet, user, fleet.bucket), home: join(fleet.scratch, user) });
    await Promise.all(clients.map(load));
    const times = fleet.sentBytes() / model.bytes;
    console.log(`The site has sent ${times.toFixed(4)} times the model's ${model.bytes} bytes.`);
    expect(times).toBeLessThanOrEqual(1.2);
    for (const { home } of clients) expect(await digestOf(createReadStream(join(home, name)))).toBe(model.digest);
    return clients;
  }

  async function copyEncrypted(fleet: DevFleet): Promise<Client[]> {
    const url = `s3://${fleet.bucket}/${Key}`;
    await awsCopy(rootAtSite(fleet), model.path, url, '--sse', 'AES256');
    return await loadEverywhere(fleet, (client) => awsCopy(client, url, join(client.home, name)));
  }

  test('crosses once with hf download', async () => {
    const tool = await hubClient();
    if ('missing' in tool) throw new Error(tool.missing);
    await using fleet = await startDevFleet(4);
    const hf = ({ endpoint, key: { accessKeyId, secretAccessKey }, home }: Client, ...args: readonly string[]) => {
      const token = makeToken({ accessKeyId }, secretAccessKey, fleet.bucket);
      const env = hubEnvironment({ endpoint: hubEndpoint(endpoint, fleet.bucket), token, home });
      return output(hfCommand(tool), args, env);
    };
    await hf(rootAtSite(fleet), 'upload', 'team/gpt', model.path, name);
    await loadEverywhere(fleet, (client) => hf(client, 'download', 'team/gpt', '--local-dir', client.home));
  });

  test('crosses once with aws s3 cp if it is encrypted, and stays hidden from disks and other keys', async () => {
    await using fleet = await startDevFleet(4);
    const at = { Bucket: fleet.bucket, Key };
    const other = await createReader(fleet, 'other', 'another-bucket');
    for (const client of await copyEncrypted(fleet)) {
      await fleet.admin.setKey({ accessKeyId: client.key.accessKeyId, enabled: false });
      for (const key of [client.key, other, fleet.edge])
        expect(await statusOf(fleet.client(client, key).getObject(at))).toBe(403);
    }

    const { token } = await fleet.admin.addEdge({ name: 'spy', buckets: [fleet.bucket] });
    const { contentKey = [] } = (await askForPlan(token, fleet.client(fleet.site), at)).plan;
    expect(contentKey).toHaveLength(32);
    const content = await readFile(model.path);
    const samples = [8, model.bytes >> 1, model.bytes - 32].map((from) => content.subarray(from, from + 32));
    for (const { dir } of fleet.members) {
      const places = { ...(await readFiles(dir)), log: Buffer.from(fleet.dev.err) };
      for (const secret of [Buffer.from(contentKey), ...samples]) expect(placesWith(secret, places)).toEqual([]);
    }
  });
});
