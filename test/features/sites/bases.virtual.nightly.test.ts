/** A replica finds the bases of synthetic weights. The costs are shares of the files' sizes. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { safetensorsOf } from '../../support/safetensors.ts';
import { download } from '../../support/test-edge.ts';
import { afterStep, randomWeights, seededBytes } from '../../support/weights.ts';

type Files = Readonly<Record<string, Buffer>>;

let sites: Record<'a' | 'b', TestSite> & AsyncDisposable;
const fileBytes = 8 * MiB;

beforeAll(async () => {
  sites = await startJoinedSites(['a', 'b'], { differences: 'always', volumes: 1 });
  for (const bucket of ['steps', 'shards', 'random', 'early']) {
    await sites.a.admin.createBucket({ bucket, blockBytes: 2 * MiB });
    await sites.a.admin.replicateBucket({ bucket, sites: ['a', 'b'] });
  }
});
afterAll(() => sites[Symbol.asyncDispose]());

async function put(Bucket: string, files: Files): Promise<void> {
  for (const [Key, Body] of Object.entries(files)) await sites.a.client().putObject({ Bucket, Key, Body });
}

async function putInParts(Bucket: string, files: Files, beforeCompletion?: () => Promise<void>): Promise<void> {
  const client = sites.a.client();
  for (const [Key, file] of Object.entries(files)) {
    const upload = { Bucket, Key, UploadId: (await client.createMultipartUpload({ Bucket, Key })).UploadId };
    const parts = [file.subarray(0, 5 * MiB + 3), file.subarray(5 * MiB + 3)].map(async (Body, at) => {
      const { ETag } = await client.uploadPart({ ...upload, PartNumber: at + 1, Body });
      return { ETag, PartNumber: at + 1 };
    });
    const Parts = await Promise.all(parts);
    await beforeCompletion?.();
    await client.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } });
  }
}

async function receivedBytes(): Promise<number> {
  return (await sites.b.admin.status()).receivedBytes?.a ?? 0;
}

/** Waits until the replica has the files, and compares their bytes. */
async function expectArrival(Bucket: string, files: Files): Promise<void> {
  const replica = sites.b.client();
  for (const [Key, file] of Object.entries(files)) {
    expect(await runCommand(['wait', `s3://${Bucket}/${Key}`, '--dir', sites.a.directory])).toMatchObject({ code: 0 });
    expect((await download(replica, Bucket, Key)).equals(file)).toBe(true);
  }
}

async function costOf(bucket: string, files: Files, write = put): Promise<number> {
  const before = await receivedBytes();
  await write(bucket, files);
  await expectArrival(bucket, files);
  const bytes = (await receivedBytes()) - before;
  expect(bytes).toBeGreaterThan(0);
  return bytes / Object.values(files).reduce((sum, file) => sum + file.byteLength, 0);
}

async function expectSavedFiles({ directory }: TestSite, files: number): Promise<void> {
  const savedFiles = async () => {
    const { out } = await runWithText(['status', '--dir', directory]);
    return (Number(/([\d.]+) MiB saved by differences/.exec(out)?.[1]) * MiB) / fileBytes;
  };
  await expect.poll(savedFiles, { timeout: 30_000 }).toBeGreaterThan(0.9 * files);
  expect(await savedFiles()).toBeLessThanOrEqual(files);
}

test('a step costs under 5 %: behind a base that is still arriving, after a restart, and as an overwrite', async () => {
  let weights = randomWeights(1, fileBytes);
  /** The header grows with each step, and the tensors are so many that the file has a manifest. */
  const save = (step: number) => {
    weights = afterStep(weights, step);
    const tensors = Array.from({ length: 16 }, (_, at) => ({
      name: `layers.${at}`,
      data: weights.subarray((at * MiB) / 2, ((at + 1) * MiB) / 2),
    }));
    return safetensorsOf(tensors, 'x'.repeat(7 * step));
  };
  // These two files have no manifests, whose download would give the first one the time to arrive.
  const backlog = { 'run/step-1/model.bin': afterStep(weights, 1), 'run/step-2/model.bin': weights };
  await sites.b.stop();
  await put('steps', backlog);
  await sites.b.start();
  await expectArrival('steps', backlog);
  expect((await receivedBytes()) / fileBytes).toBeCloseTo(1, 1);
  await expectSavedFiles(sites.b, 1);

  await sites.b.stop();
  await sites.b.start();
  expect(await costOf('steps', { 'run/step-3/model.safetensors': save(3) }, putInParts)).toBeLessThan(0.05);
  for (const Key of Object.keys(backlog)) await sites.a.client().deleteObject({ Bucket: 'steps', Key });
  expect(await costOf('steps', { 'run/step-3/model.safetensors': save(4) })).toBeLessThan(0.05);
  await expectSavedFiles(sites.a, 3);
  const scrape = async () => (await fetch(`${(await sites.a.admin.status()).metrics}/metrics`)).text();
  await expect.poll(scrape, { timeout: 30_000 }).toMatch(/^copyset_link_saved_bytes.bucket="steps".* 2\d{7}$/m);
});

test('shards of equal size find their own bases without names, although their blocks have shifted', async () => {
  const [first, second] = [randomWeights(2, fileBytes), randomWeights(3, fileBytes)];
  await costOf('shards', { 'commit/shard-1': first, 'commit/shard-2': second });
  const next = (shard: Buffer) => Buffer.concat([Buffer.from('a grown header.'), afterStep(shard, 9)]);
  const cost = await costOf('shards', { 'incoming/f3': next(first), 'incoming/0a': next(second) }, putInParts);
  expect(cost).toBeLessThan(0.05);
});

test('a random file costs under 101 %, and with `off` a step costs its full size', async () => {
  const first = seededBytes(4, fileBytes);
  expect(await costOf('random', { '1/data': first })).toBeLessThan(1.001);
  expect(await costOf('random', { '2/data': seededBytes(5, fileBytes) })).toBeLessThan(1.001);
  await sites.a.stop();
  await sites.a.start({ differences: 'off' });
  expect(await costOf('random', { '3/data': afterStep(first, 6) })).toBeCloseTo(1, 2);
});

test('a replica that has fetched all parts of a similar file early waits for the next version', async () => {
  await sites.a.stop();
  await sites.a.start({ differences: 'auto' });
  await sites.b.stop();
  await sites.b.start({ differences: 'auto' });
  const untilReceived = (bytes: number) => expect.poll(receivedBytes).toBeGreaterThanOrEqual(bytes);
  const first = randomWeights(10, fileBytes);
  const second = afterStep(first, 11);
  const unchanged = seededBytes(14, fileBytes + 2 * MiB);
  await costOf('early', { '1/model': first, '1/tokenizer': unchanged });
  const before = await receivedBytes();
  await putInParts('early', { '2/model': second }, () => untilReceived(before + fileBytes));
  await expectArrival('early', { '2/model': second });
  await put('early', { '2/tokenizer': unchanged });
  await expectArrival('early', { '2/tokenizer': unchanged });

  // Announced parts are fetched in order, so the third step's parts would arrive before those of the other bucket.
  const [third, other] = [{ '3/model': afterStep(second, 13) }, { other: seededBytes(12, fileBytes) }];
  const sent = (await receivedBytes()) + fileBytes;
  await putInParts('early', third, () => putInParts('random', other, () => untilReceived(sent)));
  await expectArrival('early', third);
  await expectArrival('random', other);
  expect(((await receivedBytes()) - sent) / fileBytes).toBeLessThan(0.05);

  // After a file without a base, parts come early again.
  await costOf('early', { '4/model': seededBytes(15, fileBytes) });
  const withParts = (await receivedBytes()) + fileBytes;
  const fifth = { '5/model': seededBytes(16, fileBytes) };
  await putInParts('early', fifth, () => untilReceived(withParts));
  await expectArrival('early', fifth);
});

test('a replica with `off` takes no samples, whose number would reveal similar files', async () => {
  const extraBytes = async (seed: number) =>
    ((await costOf('random', { [`${seed}/data`]: seededBytes(seed, fileBytes) })) - 1) * fileBytes;
  await sites.a.stop();
  await sites.a.start({ differences: 'auto' });
  await extraBytes(7);
  expect(await extraBytes(8)).toBeGreaterThan(2048);
  await sites.b.stop();
  await sites.b.start({ differences: 'off' });
  expect(await extraBytes(9)).toBeLessThan(2048);
});
