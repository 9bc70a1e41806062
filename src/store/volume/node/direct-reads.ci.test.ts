/** Direct reads from a volume at an S3 endpoint. The tests with HDFS are in hdfs-volume.ci.test.ts. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, expect, test, vi } from 'vitest';
import { directReadTests, expectReadable, randomBlock, startTwoNodes } from '../../../../test/support/direct-reads.ts';
import { startTestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { UnrulyProxy } from '../../../../test/support/unruly-proxy.ts';
import { systemClock } from '../../../base/clock.ts';
import { MiB } from '../../../base/units.ts';
import { openDirectReader } from '../../startup/volumes/volume-drivers.ts';
import { volumeConformance } from '../volume.conformance.ts';

const s3Api = await startTestS3Api();
const proxy = await UnrulyProxy.start(s3Api.server.address.port);
const folder = await mkdtemp(join(tmpdir(), 'copyset-direct-'));
const credentials = join(folder, 'credentials');
const keyFile = `aws_access_key_id = ${testKey.accessKeyId}\naws_secret_access_key = ${testKey.secretAccessKey}\n`;
await writeFile(credentials, keyFile);
const endpoint = `http://127.0.0.1:${s3Api.server.address.port}`;
let volumes = 0;

afterEach(() => {
  proxy.decide = () => undefined;
});
afterAll(async () => {
  proxy.close();
  await s3Api.server.abort();
  await rm(folder, { recursive: true });
});

const newUrl = () => `s3://bucket/direct/${++volumes}?endpoint=${endpoint}&credentials=${credentials}`;

volumeConformance('an S3 volume that another node reads directly', async () => {
  const nodes = await startTwoNodes(newUrl());
  return { volume: nodes.volume, dispose: async () => nodes[Symbol.asyncDispose]() };
});

directReadTests(newUrl);

test.each(['hang', 'deny', 'no credentials'] as const)(
  'a node that cannot use the engine (%s) reads through the owner until it can',
  async (problem) => {
    const url = newUrl();
    const ownCredentials = join(folder, `credentials-${volumes}`);
    if (problem !== 'no credentials') await writeFile(ownCredentials, keyFile);
    let skippedMs = 0;
    const clock = { ...systemClock, monotonicMs: () => skippedMs };
    const readerUrl = url.replace(endpoint, proxy.endpoint).replace(credentials, ownCredentials);
    await using nodes = await startTwoNodes(url, readerUrl, clock);
    const block = randomBlock(2 * MiB);
    await nodes.owned.put(block);
    proxy.decide = () => (problem === 'no credentials' ? undefined : problem);
    await expectReadable(nodes.volume, block);
    const asked = proxy.asked.length;
    await expectReadable(nodes.volume, block);
    expect([nodes.readsByOwner, proxy.asked.length]).toEqual([2, asked]);

    proxy.decide = () => undefined;
    await writeFile(ownCredentials, keyFile);
    await vi.waitFor(async () => {
      skippedMs += 3000;
      nodes.readsByOwner = 0;
      await expectReadable(nodes.volume, block);
      expect(nodes.readsByOwner).toBe(0);
    }, 20_000);
  },
);

test('a reader exists only for volumes in an engine, and reads only the files of its volume', async () => {
  expect(openDirectReader('/mnt/disk')).toBeUndefined();
  const reader = openDirectReader(newUrl());
  for (const file of ['other/secret', `direct/${volumes}/../../secret`]) {
    await expect(reader?.read({ file })).rejects.toMatchObject({ code: 'request.invalid' });
  }
  reader?.close();
});
