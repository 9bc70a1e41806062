/**
 * Sends the content of an object or a part with a checksum. Amazon demands one in a bucket with a default retention,
 * and the SHA-256 in the signature does not count. Unless the caller has a checksum, the request gets Content-MD5,
 * because that is the only kind that every service accepts, also for the parts of any upload. No request gets both,
 * because R2 refuses that. Source: PutObject and UploadPart, Amazon S3 API reference.
 */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { startHash } from '../../../base/hash/hash.ts';
import type { HeaderPair } from '../../../contracts/s3/sigv4/sign.ts';
import type { S3Body, S3PutOptions, S3StreamBody } from '../client.ts';
import { isStream } from '../wire/payload.ts';
import type { RequestSender, S3Request } from '../wire/request-sender.ts';
import type { S3Response } from '../wire/response.ts';
import { checksumPairs, md5Pair } from './checksums.ts';

type ContentRequest = S3Request & { readonly body: S3Body };

/** The buckets that have refused a stream without a checksum, and accepted it with one. */
const demanding = new WeakMap<RequestSender, Set<string | undefined>>();

export async function sendContent<T>(
  sender: RequestSender,
  request: ContentRequest,
  read: (response: S3Response) => Promise<T>,
  options: CallOptions & Pick<S3PutOptions, 'checksum' | 'md5'> = {},
): Promise<T> {
  const { bucket, body, headers = [] } = request;
  const sha256 = options.checksum?.kind === 'sha256' ? options.checksum.digest : undefined;
  const sendWith = (...pairs: HeaderPair[]) =>
    sender.send({ ...request, headers: [...headers, ...pairs], sha256 }, read, options);
  const given = givenDigestPairs(options);
  if (given !== undefined) return await sendWith(...given);
  if (!isStream(body)) return await sendWith(md5Pair(body));
  // The MD5 of a stream costs a second read of its source, which may be in another cloud. A trailer would not, but
  // several services refuse trailers. So only a bucket that demands a checksum gets one.
  if (!demanding.get(sender)?.has(bucket)) {
    try {
      return await sendWith();
    } catch (error) {
      if (!isCopysetError(error, 'request.invalid') || error.details.s3 !== 'InvalidRequest') throw error;
    }
  }
  const result = await sendWith(await md5OfStream(body, options));
  demanding.set(sender, (demanding.get(sender) ?? new Set()).add(bucket));
  return result;
}

/** Returns the header with the caller's digest, or undefined if it has none. */
export function givenDigestPairs({ checksum, md5 }: Pick<S3PutOptions, 'checksum' | 'md5'>): HeaderPair[] | undefined {
  if (checksum !== undefined) return checksumPairs(checksum);
  return md5 === undefined ? undefined : [['content-md5', Buffer.from(md5, 'hex').toString('base64')]];
}

async function md5OfStream(body: S3StreamBody, { signal }: CallOptions): Promise<HeaderPair> {
  const hash = startHash('md5');
  for await (const piece of body.open()) {
    throwIfAborted(signal);
    hash.update(piece);
  }
  return ['content-md5', hash.digest('base64')];
}
