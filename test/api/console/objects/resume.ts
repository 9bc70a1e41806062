/** Interrupts an upload with a reload, and continues it with a file that differs in one part. */
import { createCipheriv, createHash, randomBytes } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { mkdtempDisposable, open, utimes } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'vitest';
import { MiB } from '../../../../src/base/units.ts';
import type { TestSite } from '../../../support/joined-sites.ts';
import type { Visit } from '../browser.ts';
import { choose, recordRequests, targetOf } from './support.ts';

const partBytes = 8 * MiB;
const partNumberIn = (target: string) => Number(/partNumber=(\d+)/.exec(target)?.[1] ?? 0);

/** The bucket `resumed` must exist. */
export async function continueUpload(
  visit: Visit,
  site: TestSite,
  { parts, timeout }: { readonly parts: number; readonly timeout: number },
): Promise<void> {
  const { page } = visit;
  const [s3, Bucket, Key] = [site.client(), 'resumed', 'weights.bin'];
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-upload-'));
  const path = join(folder.path, Key);
  await using file = await open(path, 'w');
  const noise = createCipheriv('aes-128-ctr', randomBytes(16), randomBytes(16));
  for (let part = 0; part < parts; part++) await file.write(noise.update(Buffer.alloc(partBytes)));
  await utimes(path, 1e9, 1e9);

  // The first part hangs, so the others arrive only if they are sent beside it. The second one fails once.
  const arriving = Math.ceil(parts / 2) + 1;
  let hasFailed = false;
  const isDisturbed = (url: URL) =>
    [1, 2].includes(partNumberIn(targetOf(url))) || partNumberIn(targetOf(url)) > arriving;
  await page.route(isDisturbed, async (route) => {
    if (partNumberIn(targetOf(route.request().url())) !== 2) return;
    const isFirstTry = !hasFailed;
    hasFailed = true;
    await (isFirstTry ? route.abort('connectionreset') : route.continue());
  });
  await page.goto(`/objects/${Bucket}`);
  await choose(visit, 'Upload', path);
  const stored = async () => {
    const UploadId = (await s3.listMultipartUploads({ Bucket })).Uploads?.[0]?.UploadId;
    return UploadId && (await s3.listParts({ Bucket, Key, UploadId })).Parts?.length;
  };
  await expect.poll(stored, { timeout, interval: 200 }).toBe(arriving - 1);
  await page.reload();
  await page.unroute(isDisturbed);

  // The file keeps its name, size and time.
  await file.write('another file', 2.5 * partBytes);
  await utimes(path, 1e9, 1e9);
  await choose(visit, 'Select the file', { name: 'other.bin', mimeType: 'text/plain', buffer: Buffer.from('other') });
  await page.getByText('Select weights.bin, not other.bin, to continue').waitFor();
  const requests = recordRequests(visit);
  await choose(visit, 'Select the file', path);
  await page.getByText('1 of 1 file uploaded').waitFor({ timeout });
  const sent = requests.map(partNumberIn).filter((number) => number > 0);
  const notSentBefore = Array.from({ length: parts - arriving }, (_, at) => arriving + at + 1);
  expect(sent.toSorted((a, b) => a - b)).toEqual([1, 3, ...notSentBefore]);
  const { Body } = await s3.getObject({ Bucket, Key });
  expect(await digestOf(Body as AsyncIterable<Uint8Array>)).toBe(await digestOf(createReadStream(path)));
  expect((await s3.listMultipartUploads({ Bucket })).Uploads).toBeUndefined();
}

async function digestOf(pieces: AsyncIterable<Uint8Array>): Promise<string> {
  const hash = createHash('sha256');
  for await (const piece of pieces) hash.update(piece);
  return hash.digest('hex');
}
