/** Sends batches and reads their replies, on top of any client that can send a signed request. */
import type { AnyOperation } from '../../src/api/s3/operation.ts';
import { packTar, readTar } from '../../src/base/streams/tar.ts';
import type { BatchEntry, BatchIndex, BatchResult } from '../../src/contracts/s3/batch.ts';
import type { HeaderList } from './s3-signer.ts';

export type Upload = BatchEntry & { readonly content: Uint8Array | string };

export type BatchRequest = { readonly method: 'POST'; readonly target: string; readonly body: Buffer };

export function archiveOf(files: readonly Upload[]): Buffer {
  const members = files.map(({ key, content, headers = {} }) => ({
    name: key,
    bytes: Buffer.from(content),
    pax: Object.fromEntries(Object.entries(headers).map(([name, value]) => [`minio.metadata.${name}`, value])),
  }));
  return Buffer.concat(packTar(members));
}

/** A text stands for the entry with that key. In an upload, it is the content too. */
export function batch(
  kind: 'get' | 'head' | 'put' | 'copy',
  entries: readonly (string | BatchEntry | Upload)[],
  bucket = 'bucket',
): BatchRequest {
  const objects = entries.map((each) => (typeof each === 'string' ? { key: each } : each));
  const body =
    kind === 'put'
      ? archiveOf(objects.map((each) => ({ content: each.key, ...each })))
      : Buffer.from(JSON.stringify({ objects }));
  return { method: 'POST', target: `/${bucket}?copyset-${kind}`, body };
}

/** Returns a valid body for an operation that names its keys there, and otherwise an empty one. */
export function bodyWithOneEntry({ name, body, batchOf }: AnyOperation, key: string, source: string): Buffer {
  if (batchOf === undefined)
    return Buffer.from(name === 'DeleteObjects' ? `<Delete><Object><Key>${key}</Key></Object></Delete>` : '');
  const headers = batchOf.name === 'CopyObject' ? { 'x-amz-copy-source': source } : {};
  return batch(body === 'archive' ? 'put' : 'get', [{ key, headers }]).body;
}

export const extractHeaders: HeaderList = [['x-amz-meta-snowball-auto-extract', 'true']];

export type Outcome = BatchResult & { readonly content?: Buffer };

/** Returns the results in a reply, with the contents of a download. Throws unless the reply is consistent. */
export function resultsIn({ status, body }: { readonly status: number; readonly body: Buffer }): Outcome[] {
  if (status !== 200 && status !== 422) throw new Error(`the batch got status ${status}: ${body.toString()}`);
  const members = body.toString('latin1', 0, 9) === '{"count":' ? undefined : readTar(body);
  const last = members?.pop();
  const { count, failed, objects } = JSON.parse(String(last?.bytes ?? body)) as BatchIndex;
  const isCounted = count === objects.length && failed === objects.filter((each) => 'code' in each).length;
  if (!isCounted || (members && (members.length !== count || last?.name !== '_index.json')))
    throw new Error('the index does not match its reply');
  return objects.map((result, at) => {
    const member = members?.[at];
    if (member === undefined) return result;
    const content = Buffer.from(member.bytes);
    const hasNumber = result.key.endsWith('/') && content.byteLength > 0;
    const isNamed = hasNumber ? member.name === `_objects/${at}` : member.name.replace(/^[^/]*\//, '') === result.key;
    if (result.status < 300 && isNamed) return { ...result, content };
    if (member.name === `_errors/${at}.json` && String(content) === JSON.stringify(result)) return result;
    throw new Error(`member ${member.name} does not match its result`);
  });
}

/** Sums up each result as its content, its error code or its status. */
export function brief(reply: Parameters<typeof resultsIn>[0]): (string | number)[] {
  return resultsIn(reply).map((each) => each.content?.toString() ?? ('code' in each ? each.code : each.status));
}
