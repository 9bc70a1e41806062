/** Stores variants of a model, compares their bytes, and measures what each adds. A benchmark uses this too. */
import { hash, randomBytes } from 'node:crypto';
import { mkdtempDisposable, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { parseExposition } from '../../../../planner/exposition.ts';
import { present } from '../../../../src/base/assert.ts';
import { Jobs } from '../../../../src/base/jobs/jobs.ts';
import { KiB, MiB } from '../../../../src/base/units.ts';
import { hubEndpoint } from '../../../../src/clients/hub/format/layout.ts';
import { cutRound } from '../../../../src/store/maintenance/cut-tensors.ts';
import { parseHeader } from '../../../../src/store/object/tensors/safetensors.ts';
import { freePorts } from '../../../../tools/engines/child.ts';
import type { PythonTool } from '../../../api/s3/stock-clients/python-tool.ts';
import { output } from '../../../api/s3/stock-clients/support/presence.ts';
import { TestSite } from '../../../support/joined-sites.ts';
import { startTestS3Api, testKey } from '../../../support/s3-api.ts';
import { encodeHeader, safetensorsOf } from '../../../support/safetensors.ts';
import { until } from '../../../support/until.ts';
import { hfCommand, hubEnvironment } from '../clients.ts';
import { hubRequests, tokenOf } from '../read-requests.ts';

/** Without `partBytes`, the file is sent in one request. */
export type Variant = {
  readonly name: string;
  readonly file: Buffer;
  readonly changedBytes: number;
  readonly partBytes?: number;
};

export type Growth = Pick<Variant, 'name' | 'changedBytes'> & {
  readonly fileBytes: number;
  readonly addedBytes: number;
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

export function madeUpVariants(): Generator<Variant> {
  const layers = [0, 1, 2].flatMap((layer) => [
    { name: `h.${layer}.bias`, data: randomBytes(3 * KiB) },
    { name: `h.${layer}.weight`, data: randomBytes(MiB / 2) },
  ]);
  const model = safetensorsOf([...layers, { name: 'embedding', data: randomBytes(9 * MiB) }]);
  return variantsOf(model, ['h.1.weight', 'h.1.bias']);
}

/** `measure` returns the total bytes so far. */
async function growthOf(variants: Iterable<Variant>, store: Upload, measure: () => Promise<number>) {
  const growth: Growth[] = [];
  let before = await measure();
  for (const variant of variants) {
    const { name, file, changedBytes } = variant;
    await store(variant);
    const addedBytes = (await measure()) - before;
    before += addedBytes;
    growth.push({ name, changedBytes, fileBytes: file.byteLength, addedBytes });
  }
  return growth;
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

async function checkContent(client: S3, Key: string, file: Buffer): Promise<void> {
  const { Body } = await client.getObject({ Bucket, Key });
  if (!file.equals((await Body?.transformToByteArray()) ?? Buffer.of())) throw new Error(`${Key} has wrong bytes`);
}

/** Measures the bytes on the volumes, for one copy, after the job and garbage collection. The bucket is in one site. */
export async function growthOnVolumes(variants: Iterable<Variant>): Promise<Growth[]> {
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
    await checkContent(client, key, variant.file);
    return key;
  };
  return await growthOf(variants, store, async () => {
    const usages = await Promise.all(storage.registry.answering().map((volume) => volume.usage()));
    return usages.reduce((sum, { liveBytes }) => sum + liveBytes, 0);
  });
}

/** Measures the bytes of blocks that a second site receives. `upload` resolves with the key of the file. */
export async function growthOnLink(
  variants: Iterable<Variant>,
  upload: (home: TestSite, variant: Variant) => Promise<string>,
): Promise<Growth[]> {
  const [port] = await freePorts(1);
  await using home = await TestSite.start('home');
  await using replica = await TestSite.start('replica', { metricsListen: `127.0.0.1:${port}` });
  await home.admit(replica);
  await home.admin.createBucket({ bucket: Bucket });
  await home.admin.replicateBucket({ bucket: Bucket, sites: ['replica'] });
  const store = async (variant: Variant) => {
    const Key = await upload(home, variant);
    const client = replica.client();
    const hasArrived = () => client.headObject({ Bucket, Key }).then(Boolean, () => false);
    await until(`${Key} at the replica`, hasArrived, { withinMs: 120_000 });
    await checkContent(client, Key, variant.file);
    return Key;
  };
  const growth = await growthOf(variants, store, async () => {
    const samples = parseExposition(await (await fetch(`http://127.0.0.1:${port}/metrics`)).text());
    return samples.find(({ name }) => name === 'copyset_site_received_bytes')?.value ?? 0;
  });
  const verdict = (await Array.fromAsync(home.admin.verifySites({}))).at(-1);
  if (verdict?.state !== 'equal') throw new Error(`the sites differ: ${JSON.stringify(verdict)}`);
  return growth;
}

/** Commits the files with `hf upload`, and returns the prefix of their keys. */
export async function uploadWithHf(tool: PythonTool, site: TestSite, files: Readonly<Record<string, Buffer>>) {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-tensors-'));
  await using home = await mkdtempDisposable(join(tmpdir(), 'copyset-hf-'));
  for (const [name, file] of Object.entries(files)) await writeFile(join(folder.path, name), file);
  const { endpoint, credentials } = site.server;
  const token = tokenOf(credentials);
  const environment = hubEnvironment({ endpoint: hubEndpoint(endpoint, Bucket), token, home: home.path });
  await output(hfCommand(tool), ['upload', 'team/model', folder.path], environment);
  const { text } = await hubRequests(endpoint, token)('/api/models/team/model');
  return `models/team/model/${(JSON.parse(text) as { sha: string }).sha}/`;
}

/** Like `growthOnLink`. One variant is left out, because `hf` has no part size to choose. */
export function growthAfterHfUploads(variants: Iterable<Variant>, tool: PythonTool): Promise<Growth[]> {
  const distinct = Iterator.from(variants).filter((variant) => variant.name !== 'another part size');
  const name = 'model.safetensors';
  return growthOnLink(distinct, async (home, { file }) => (await uploadWithHf(tool, home, { [name]: file })) + name);
}
