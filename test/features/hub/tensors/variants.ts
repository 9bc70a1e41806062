/** Stores variants of a model, and checks that each adds at most its changed tensors and 1 % of the model's size. */
import { hash } from 'node:crypto';
import { S3 } from '@aws-sdk/client-s3';
import { expect } from 'vitest';
import { parseExposition } from '../../../../planner/exposition.ts';
import { present } from '../../../../src/base/assert.ts';
import { Jobs } from '../../../../src/base/jobs/jobs.ts';
import { MiB } from '../../../../src/base/units.ts';
import { cutRound } from '../../../../src/store/maintenance/cut-tensors.ts';
import { parseHeader } from '../../../../src/store/object/tensors/safetensors.ts';
import { freePorts } from '../../../../tools/engines/child.ts';
import { TestSite } from '../../../support/joined-sites.ts';
import { startTestS3Api, testKey } from '../../../support/s3-api.ts';
import { encodeHeader } from '../../../support/safetensors.ts';
import { trace } from '../../../support/seeds.ts';

/** Without `partBytes`, the file is sent in one request. */
export type Variant = {
  readonly name: string;
  readonly file: Buffer;
  readonly changedBytes: number;
  readonly partBytes?: number;
};

const Bucket = 'bucket';

/** The first variant is the model itself. `changed` names a large and a small tensor. */
export function* variantsOf(model: Buffer, changed: readonly [string, string]): Generator<Variant> {
  const header = model.subarray(0, 8 + model.readUInt32LE(0));
  const withNote = (note: string) => {
    const entries = JSON.parse(header.subarray(8).toString()) as { __metadata__?: object };
    const longer = encodeHeader({ ...entries, __metadata__: { ...entries.__metadata__, description: note } });
    return Buffer.concat([longer, model.subarray(header.byteLength)]);
  };
  const withChanged = (name: string) => {
    const { from, to } = present(
      parseHeader(header)?.tensors.find((tensor) => tensor.name === name),
      name,
    );
    return { file: Buffer.from(model).fill(hash('sha256', name), from, to), changedBytes: to - from };
  };
  yield { name: 'original', file: model, changedBytes: model.byteLength, partBytes: 8 * MiB };
  yield { name: 'longer header', file: withNote('a longer header'), changedBytes: 0, partBytes: 8 * MiB };
  yield { name: 'another part size', file: model, changedBytes: 0, partBytes: 5 * MiB + 1 };
  yield { name: 'large tensor changed', ...withChanged(changed[0]), partBytes: 8 * MiB };
  yield { name: 'small tensor changed', ...withChanged(changed[1]) };
}

/** `measure` returns the total bytes so far. COPYSET_TRACE=1 prints what each variant has added. */
async function expectSmallGrowth(variants: Iterable<Variant>, store: Upload, measure: () => Promise<number>) {
  let before = await measure();
  for (const variant of variants) {
    const { name, file, changedBytes } = variant;
    await store(variant);
    const addedBytes = (await measure()) - before;
    before += addedBytes;
    trace(`${name}: ${addedBytes} bytes added, ${changedBytes} of ${file.byteLength} changed`);
    expect(addedBytes, name).toBeLessThanOrEqual(changedBytes + file.byteLength / 100);
    // A model may have equal tensors, such as the attention masks of GPT-2.
    expect(addedBytes, name).toBeGreaterThanOrEqual(0.9 * changedBytes);
  }
}

type Upload = (variant: Variant) => Promise<string>;

/** Returns the key. */
export async function uploadOverS3(client: S3, { name: Key, file, partBytes }: Variant): Promise<string> {
  if (partBytes === undefined) return client.putObject({ Bucket, Key, Body: file }).then(() => Key);
  const upload = { Bucket, Key, UploadId: (await client.createMultipartUpload({ Bucket, Key })).UploadId };
  const Parts: { PartNumber: number; ETag: string | undefined }[] = [];
  for (let at = 0; at < file.byteLength; at += partBytes) {
    const PartNumber = Parts.length + 1;
    const { ETag } = await client.uploadPart({ ...upload, PartNumber, Body: file.subarray(at, at + partBytes) });
    Parts.push({ PartNumber, ETag });
  }
  await client.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } });
  return Key;
}

async function expectContent(client: S3, Key: string, file: Buffer): Promise<void> {
  const { Body } = await client.getObject({ Bucket, Key });
  expect(file.equals((await Body?.transformToByteArray()) ?? Buffer.of()), Key).toBe(true);
}

/** Measures the bytes on the volumes, for one copy, after the job and garbage collection. The bucket is in one site. */
export async function expectSharingOnVolumes(variants: Iterable<Variant>): Promise<void> {
  await using api = await startTestS3Api();
  const { storage } = api;
  await storage.store.deleteBucket(Bucket);
  await storage.store.createBucket(Bucket, { set: { copies: 1, blockBytes: 8 * MiB } });
  const endpoint = `http://127.0.0.1:${api.server.address.port}`;
  const client = new S3({ endpoint, region: 'us-east-1', credentials: { ...testKey }, forcePathStyle: true });
  using _ = { [Symbol.dispose]: () => client.destroy() };
  const store = async (variant: Variant) => {
    const key = await uploadOverS3(client, variant);
    await cutRound({ storage, jobs: new Jobs(storage.context.clock) }, new AbortController().signal);
    for (let pass = 0; pass < 2; pass++) await storage.collector.collect({ isSpaceNeeded: () => true });
    await expectContent(client, key, variant.file);
    return key;
  };
  await expectSmallGrowth(variants, store, async () => {
    const usages = await Promise.all(storage.registry.answering().map((volume) => volume.usage()));
    return usages.reduce((sum, { liveBytes }) => sum + liveBytes, 0);
  });
}

/** Measures the bytes of blocks that a second site receives. `upload` resolves with the key of the file. */
export async function expectSharingOnLink(
  variants: Iterable<Variant>,
  upload: (home: TestSite, variant: Variant) => Promise<string>,
): Promise<void> {
  const [port] = await freePorts(1);
  await using home = await TestSite.start('home');
  await using replica = await TestSite.start('replica', { metricsListen: `127.0.0.1:${port}` });
  await home.admit(replica);
  await home.admin.createBucket({ bucket: Bucket });
  await home.admin.replicateBucket({ bucket: Bucket, sites: ['replica'] });
  const store = async (variant: Variant) => {
    const Key = await upload(home, variant);
    const client = replica.client();
    await expect.poll(() => client.headObject({ Bucket, Key }), { timeout: 120_000 }).toBeDefined();
    await expectContent(client, Key, variant.file);
    return Key;
  };
  await expectSmallGrowth(variants, store, async () => {
    const samples = parseExposition(await (await fetch(`http://127.0.0.1:${port}/metrics`)).text());
    return samples.find(({ name }) => name === 'copyset_site_received_bytes')?.value ?? 0;
  });
  expect((await Array.fromAsync(home.admin.verifySites({}))).at(-1)).toMatchObject({ state: 'equal' });
}
