/** The costliest keys, documents and rules that a tenant may send. */

import { randomBytes } from 'node:crypto';
import { defaultS3Limits } from '../../../src/api/s3/limits.ts';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { GiB, MiB } from '../../../src/base/units.ts';
import type { S3Path } from '../../../src/clients/s3/client.ts';
import { openS3Client } from '../../../src/clients/s3/open-s3-client.ts';
import { maxKeyBytes } from '../../../src/contracts/s3/names.ts';
import { putHugeObject } from '../huge-object.ts';
import type { Request, Tenant } from './tenant.ts';

/** The most entries of a page of a listing, and the most keys of DeleteObjects. */
export const pageEntries = 1000;
const depth = 240;
export const deepFolder = 'd/'.repeat(depth);

export function times<T>(count: number, make: (at: number) => T): T[] {
  return Array.from({ length: count }, (_, at) => make(at));
}

export function askMany(tenant: Tenant, count: number, make: (at: number) => Request): Promise<string[]> {
  return mapBounded(times(count, make), 32, (request) => tenant.ask(request));
}

/** Each key is in a folder of its own. A quotation mark takes one byte in a document, but six in a reply. */
export function deepKey(number: number, folder = deepFolder): string {
  return `${folder}step-${number}/`.padEnd(maxKeyBytes, '"');
}

export async function putDeepKeys(tenant: Tenant, bucket: string, count = pageEntries): Promise<void> {
  await askMany(tenant, count, (at) => ({ method: 'PUT', path: `/${bucket}/${deepKey(at)}` }));
}

/** Fills the document up with spaces, in the form that takes longest to parse. */
export function largestXml(root: string, content: string, bytes = defaultS3Limits.maxDocumentBytes): string {
  const spareBytes = bytes - Buffer.byteLength(`<${root}>${content}</${root}>`);
  return `<${root}>${content}${'&#32;'.repeat(spareBytes / 5)}</${root}>`;
}

export function objectElements(keys: readonly string[]): string {
  return keys.map((key) => `<Object><Key>${key}</Key></Object>`).join('');
}

export const ruleCount = 100;

/** All rules name the folder of `deepKey`. Each has one name in another place, and otherwise stars. */
export function deepRule(number: number) {
  return { pattern: times(depth, (at) => (at === number + 1 ? 'd/' : '*/')).join(''), keep: 2, every: 1 };
}

export function putDeepRule(bucket: string, number: number): Request {
  const body = JSON.stringify(deepRule(number));
  return { method: 'PUT', path: `/${bucket}`, query: { 'copyset-checkpoint-rules': '' }, body };
}

export const maxPartBytes = 5 * GiB;

/** `bytes` is a multiple of `maxPartBytes`. The object repeats a seed of 5 MiB. */
export async function putHuge({ endpoint, key }: Tenant, path: S3Path, bytes: number, seed = randomBytes(5 * MiB)) {
  const client = openS3Client({ endpoint, credentials: key, clock: systemClock, random: systemRandom });
  await putHugeObject(client, path, { seed, rounds: [32, 32, bytes / maxPartBytes] }).finally(() => client.close());
}
