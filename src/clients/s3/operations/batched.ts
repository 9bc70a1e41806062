/**
 * Sends concurrent calls for small objects in batches. An entry that fails is repeated as a single request, so errors
 * and retries are the same with and without batches.
 */
import { totalBytes } from '../../../base/bytes.ts';
import type { HeaderPair } from '../../../contracts/s3/sigv4/sign.ts';
import { maxSmallBytes, type S3Client, type S3Path, type S3VersionOptions } from '../client.ts';
import type { BatchQueue } from '../wire/batch-queue.ts';
import { type BatchKind, type Entry, openBatches, type Result } from '../wire/batches.ts';
import { isStream } from '../wire/payload.ts';
import type { RequestSender } from '../wire/request-sender.ts';
import { type ResponseHeaders, responseError } from '../wire/response.ts';
import { md5Pair } from './checksums.ts';
import { givenDigestPairs } from './content.ts';
import { conditionPairs, newObjectPairs, unquoted } from './object-headers.ts';
import { checksumMode, copyPairs, describedObject, writtenEtag } from './objects.ts';

type Batched = Pick<S3Client, 'head' | 'getSmall' | 'put' | 'copy'>;

type Call = S3VersionOptions & {
  readonly headers: readonly HeaderPair[];
  readonly content?: Uint8Array;
  /** The size of the content that is sent or expected. */
  readonly bytes?: number;
};

/** A program that reads the archive could take such a key for another path, or for a directory. */
const oddKey = /(?:^|\/)\.{0,2}(?:\/|$)|\p{Cc}/u;

export function batchedOperations(sender: RequestSender, single: Batched): Batched {
  const queues = new Map<string, BatchQueue<Entry, Result>>();
  const ask = (kind: BatchKind, { bucket, key }: S3Path, { headers, content, bytes = 0, versionId, signal }: Call) => {
    const isPlain = !oddKey.test(key) && headers.every(([, value]) => isAscii(value));
    // One caller must not be able to abort the calls of others.
    if (!isPlain || signal !== undefined || bytes > maxSmallBytes) return undefined;
    const entry = { key, headers: Object.fromEntries(headers), content, ...(versionId !== undefined && { versionId }) };
    return queues.getOrInsertComputed(`${kind} ${bucket}`, () => openBatches(sender, kind, bucket)).add(entry, bytes);
  };
  return {
    async head(path, options = {}) {
      if (options.part !== undefined || options.atHome) return await single.head(path, options);
      const result = await ask('head', path, { ...options, headers: options.withChecksum ? [checksumMode] : [] });
      const response = descriptionOf(result);
      if (response !== undefined) return describedObject(response, options);
      if (result?.status !== 403 && result?.status !== 404) return await single.head(path, options);
      // A response to HEAD has only its status.
      const refusal = { status: result.status, s3Code: '', message: '', retryAfterMs: undefined, region: undefined };
      throw responseError({ ...refusal, requestName: `HEAD /${path.bucket}/${path.key}`, endpoint: sender.authority });
    },
    async getSmall(path, options) {
      const result = await ask('get', path, { ...options, headers: [checksumMode, ...conditionPairs(options)] });
      const [response, content] = [descriptionOf(result), result?.content];
      if (response === undefined || content === undefined) return await single.getSmall(path, options);
      return { info: describedObject(response, { withChecksum: true }), content };
    },
    async put(path, body, options = {}) {
      if (isStream(body) || totalBytes([body].flat()) > maxSmallBytes) return await single.put(path, body, options);
      const content = body instanceof Uint8Array ? body : Buffer.concat(body);
      const digests = givenDigestPairs(options) ?? [md5Pair(content)];
      const headers = [...newObjectPairs(options), ...conditionPairs(options), ...digests];
      const response = responseOf(await ask('put', path, { ...options, headers, content, bytes: content.byteLength }));
      return response === undefined ? await single.put(path, body, options) : writtenEtag(response, options);
    },
    async copy(from, to, options = {}) {
      // A large copy could take longer than the connection may be silent.
      const isSmall = from.bytes !== undefined && from.bytes <= maxSmallBytes;
      const result = isSmall ? await ask('copy', to, { ...options, headers: copyPairs(from, options) }) : undefined;
      const response = responseOf(result);
      return response === undefined ? await single.copy(from, to, options) : unquoted(response.header('etag'));
    },
  };
}

/** Returns undefined unless the entry has succeeded. */
function responseOf(result: Result | undefined): ResponseHeaders | undefined {
  if (result?.status !== 200 || !('headers' in result)) return undefined;
  const { headers } = result;
  return { headers, header: (name) => headers[name] };
}

function descriptionOf(result: Result | undefined): ResponseHeaders | undefined {
  const response = responseOf(result);
  return response && isAscii(Object.values(response.headers).join()) ? response : undefined;
}

/** Headers are bytes, but a batch carries text. So only a single request keeps every other value exactly. */
function isAscii(value: string): boolean {
  return /^[ -~]*$/.test(value);
}
