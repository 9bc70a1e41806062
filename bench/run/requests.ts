/**
 * Creates the signed requests of a workload. A signature covers only the head, so a request can be sent again with
 * another body. Only bodies in signed chunks can be sent just once.
 */
import { randomFillSync } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { amzDate } from '../../src/contracts/s3/sigv4/canonical.ts';
import { type Signed, sign, signedChunks } from '../../test/support/s3-signer.ts';
import { bucket, type HttpEndpoint } from '../load/endpoint.ts';
import type { PlannedRequest } from '../load/plan.ts';
import { headOf, hostOf, signedHead } from '../load/signed-head.ts';
import { chunkBytes, mix, pageKeys, type Workload } from './workload.ts';

export type Requests = {
  readonly requests: readonly PlannedRequest[];
  /** Each request may be sent only once; the measurement ends after the last one. */
  readonly once?: boolean;
};

/** The objects that must exist before the first measurement. */
export function objectsBefore(workload: Workload): readonly string[] {
  return workload.kind.startsWith('put') || workload.kind === 'get-new' ? [] : keysOf(workload);
}

/** The objects that are written before each measurement, because it needs new ones or deletes some of them. */
export function objectsBeforeEach(workload: Workload): readonly string[] {
  const { kind, objects } = workload;
  if (kind === 'get-new') return keysOf(workload);
  return kind === 'mixed' ? upTo(objects).map((at) => temporaryKeyOf(workload, at)) : [];
}

export function putOf(endpoint: HttpEndpoint, key: string, bodyBytes: number): PlannedRequest {
  return { head: signedHead(endpoint, { method: 'PUT', target: `/${bucket}/${key}`, bodyBytes }), body: bodyBytes };
}

export function requestsOf(endpoint: HttpEndpoint, workload: Workload): Requests {
  const { kind, bytes, objects } = workload;
  const keys = keysOf(workload);
  switch (kind) {
    case 'get':
    case 'get-new':
      return { requests: keys.map((key) => getOf(endpoint, key, bytes)) };
    case 'get-cold':
      return { requests: keys.map((key) => getOf(endpoint, key, bytes)), once: true };
    case 'put':
      return { requests: keys.map((key) => putOf(endpoint, key, bytes)) };
    case 'put-signed-chunks':
      return { requests: inSignedChunks(endpoint, keys, bytes), once: true };
    case 'list':
      return { requests: upTo(objects / pageKeys).map((at) => pageOf(endpoint, workload, at)) };
    case 'mixed':
      return { requests: mixed(endpoint, workload) };
  }
}

export function pageTarget(workload: Workload, page: number): string {
  const after = page === 0 ? '' : `&start-after=${encodeURIComponent(keyOf(workload, page * pageKeys - 1))}`;
  const prefix = encodeURIComponent(`${folderOf(workload)}/`);
  return `/${bucket}?list-type=2&max-keys=${pageKeys}&prefix=${prefix}${after}`;
}

function upTo(count: number): readonly number[] {
  return Array.from({ length: count }, (_, at) => at);
}

/** Workloads that only read share the objects of the same size. */
function folderOf({ kind, bytes }: Workload): string {
  return `${kind.startsWith('get') ? 'get' : kind}-${bytes}`;
}

function keysOf(workload: Workload): readonly string[] {
  return upTo(workload.objects).map((at) => keyOf(workload, at));
}

function keyOf(workload: Workload, at: number): string {
  return `${folderOf(workload)}/${String(at).padStart(6, '0')}`;
}

/** The keys that the mixed workload writes and deletes; it reads other ones. */
function temporaryKeyOf(workload: Workload, at: number): string {
  return `${folderOf(workload)}-passing/${String(at).padStart(6, '0')}`;
}

function getOf(endpoint: HttpEndpoint, key: string, answerBytes: number): PlannedRequest {
  return { head: signedHead(endpoint, { method: 'GET', target: `/${bucket}/${key}` }), body: 0, answerBytes };
}

function pageOf(endpoint: HttpEndpoint, workload: Workload, page: number): PlannedRequest {
  return { head: signedHead(endpoint, { method: 'GET', target: pageTarget(workload, page) }), body: 0 };
}

/**
 * One round writes each of these keys once. A key is deleted half a round after it was written, when no connection is
 * still using it.
 */
function mixed(endpoint: HttpEndpoint, workload: Workload): readonly PlannedRequest[] {
  const { objects, bytes } = workload;
  const share = (count: number) => Math.floor((count * objects) / mix.puts);
  const kept = (at: number) => keyOf(workload, at % objects);
  const deletes = share(mix.deletes);
  const half = Math.floor(objects / 2);
  const deleted = (at: number) => temporaryKeyOf(workload, (Math.floor((at * objects) / deletes) + half) % objects);
  const bare = (method: string, key: string) => signedHead(endpoint, { method, target: `/${bucket}/${key}` });
  return spread([
    upTo(share(mix.gets)).map((at) => getOf(endpoint, kept(at), bytes)),
    upTo(share(mix.heads)).map((at) => ({ head: bare('HEAD', kept(at)), body: 0, isHead: true })),
    upTo(objects).map((at) => putOf(endpoint, temporaryKeyOf(workload, at), bytes)),
    upTo(deletes).map((at) => ({ head: bare('DELETE', deleted(at)), body: 0 })),
  ]);
}

/** Merges the lists, each spread evenly over the result. */
function spread<T>(lists: readonly (readonly T[])[]): readonly T[] {
  const placed = lists.flatMap((list) => list.map((value, at) => ({ value, place: (at + 0.5) / list.length })));
  return placed.toSorted((left, right) => left.place - right.place).map(({ value }) => value);
}

/** Bodies as SDKs send them over plain HTTP: in signed chunks, with a checksum at the end. */
function inSignedChunks(endpoint: HttpEndpoint, keys: readonly string[], bytes: number): readonly PlannedRequest[] {
  const content = randomFillSync(Buffer.allocUnsafe(bytes));
  const targets = keys.map((key) => `/${bucket}/${key}`);
  const bodyBytes = framed(chunkedHead(endpoint, targets[0] ?? '', bytes).seed, content).byteLength;
  return targets.map((target, at) => {
    const { headers, seed } = chunkedHead(endpoint, target, bytes);
    const head = headOf('PUT', target, [...headers, ['content-length', String(bodyBytes)]]);
    return { head, body: () => framed(seed, stamped(content, at)) };
  });
}

function chunkedHead(endpoint: HttpEndpoint, target: string, bytes: number): Signed {
  return sign(endpoint, {
    method: 'PUT',
    target,
    headers: [
      ['host', hostOf(endpoint)],
      ['content-encoding', 'aws-chunked'],
      ['x-amz-decoded-content-length', String(bytes)],
      ['x-amz-trailer', 'x-amz-checksum-crc32'],
    ],
    payload: 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER',
    amzDate: amzDate(Date.now()),
  });
}

function framed(seed: Signed['seed'], content: Buffer): Buffer {
  return signedChunks(seed, chunksOf(content), ['x-amz-checksum-crc32', crc(content)]);
}

/** Changes every 4 KiB, so that each key gets new content. */
function stamped(content: Buffer, key: number): Buffer {
  for (let at = 0; at < content.byteLength; at += 4 * 1024) content.writeUInt32LE(key, at);
  return content;
}

function chunksOf(content: Buffer): readonly Buffer[] {
  return upTo(Math.ceil(content.byteLength / chunkBytes)).map((at) =>
    content.subarray(at * chunkBytes, (at + 1) * chunkBytes),
  );
}

function crc(content: Buffer): string {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(crc32(content));
  return bytes.toString('base64');
}
