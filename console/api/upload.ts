/**
 * Uploads a file, in parallel parts if it is large. Uppy would send the parts one at a time.
 *
 * Every request carries the SHA-256 of its bytes, which the store verifies and keeps. An interrupted upload continues
 * as follows: ListParts returns the checksums of the stored parts, each part of the selected file is hashed again, and
 * only a part with the same checksum is kept. So parts of another file never get into the object, even if that file has
 * the same name, size and time. The completion names the checksums too, in case another tab replaces a part.
 */
import { MiB } from '../../src/base/units.ts';
import { ApiError, isDenied, sessionEnded } from './request.ts';
import { isMissing, s3, s3ErrorOf, s3Xml, type Target, urlOf } from './s3.ts';
import { childrenOf, textOf, toXml } from './xml.ts';

export type FileUpload = {
  readonly bucket: string;
  readonly key: string;
  readonly file: File;
  /** An interrupted upload to continue, if it still exists. */
  readonly uploadId: string | undefined;
  readonly signal: AbortSignal;
  /** Runs when all parts have arrived. If it rejects, the upload stays open. */
  readonly beforeCompletion: () => Promise<void>;
  readonly onCreated: (uploadId: string) => void;
  /** Reports how many more bytes have arrived. The number is negative if a request has to be repeated. */
  readonly onProgress: (bytes: number) => void;
};

type Part = { readonly PartNumber: number; readonly ETag: string; readonly ChecksumSHA256: string };

const minPartBytes = 8 * MiB;
const maxParts = 10_000;
/** A browser opens six connections to a server, and the page needs two of them. */
export const maxParallel = 4;
/** Each part is in memory while it is hashed. */
const maxHashedBytes = 512 * MiB;
const retryDelaysMs = [500, 1000, 2000, 4000, 8000, 15_000, 30_000];
/** A request that makes no progress for this long is repeated. */
const stallMs = 120_000;

export async function uploadFile(upload: FileUpload): Promise<void> {
  const { bucket, key, file, signal } = upload;
  const type = { 'content-type': file.type || 'application/octet-stream' };
  if (file.size <= minPartBytes) {
    await inSlot(async () => put(upload, { body: file, checksum: await sha256(file), headers: type, query: {} }));
    return;
  }
  const stored = await storedParts(upload);
  const uploadId = (stored && upload.uploadId) ?? (await createUpload(upload, type));
  const parts = await sendParts(upload, uploadId, stored ?? new Map());
  await withRetries(signal, upload.beforeCompletion);
  const body = toXml('CompleteMultipartUpload', { Part: parts });
  await withRetries(signal, () => s3Xml('POST', { bucket, key, query: { uploadId }, body, signal }));
}

function partBytesOf(file: File): number {
  return Math.max(minPartBytes, Math.ceil(file.size / maxParts / MiB) * MiB);
}

/** Whether the object has the checksum that `uploadFile` would give it. Other clients may use other checksums. */
export async function isStored({
  file,
  ...target
}: Pick<FileUpload, 'bucket' | 'key' | 'file' | 'signal'>): Promise<boolean> {
  const { headers } = await s3('HEAD', { ...target, headers: { 'x-amz-checksum-mode': 'ENABLED' } });
  const stored = headers.get('x-amz-checksum-sha256');
  if (stored === null || Number(headers.get('content-length')) !== file.size) return false;
  if (file.size <= minPartBytes) return stored === (await sha256(file));
  const digests: ArrayBuffer[] = [];
  for (let at = 0; at < file.size; at += partBytesOf(file)) {
    target.signal.throwIfAborted();
    digests.push(await digestOf(file.slice(at, at + partBytesOf(file))));
  }
  return stored === `${await sha256(new Blob(digests))}-${digests.length}`;
}

async function createUpload({ bucket, key, signal, onCreated }: FileUpload, type: Record<string, string>) {
  const headers = { ...type, 'x-amz-checksum-algorithm': 'SHA256' };
  const root = await withRetries(signal, () => s3Xml('POST', { bucket, key, query: { uploads: '' }, headers, signal }));
  onCreated(textOf(root, 'UploadId'));
  return textOf(root, 'UploadId');
}

/** Returns undefined if there is no upload to continue, or if the user may not list its parts. */
async function storedParts({ bucket, key, uploadId, signal }: FileUpload): Promise<Map<number, Part> | undefined> {
  if (uploadId === undefined) return undefined;
  const parts = new Map<number, Part>();
  try {
    for (let after: string | undefined = '0'; after !== undefined;) {
      const query = { uploadId, 'part-number-marker': after };
      const root: Element = await withRetries(signal, () => s3Xml('GET', { bucket, key, query, signal }));
      for (const part of childrenOf(root, 'Part')) {
        const PartNumber = Number(textOf(part, 'PartNumber'));
        parts.set(PartNumber, {
          PartNumber,
          ETag: textOf(part, 'ETag'),
          ChecksumSHA256: textOf(part, 'ChecksumSHA256'),
        });
      }
      after = textOf(root, 'IsTruncated') === 'true' ? textOf(root, 'NextPartNumberMarker') : undefined;
    }
  } catch (error) {
    if (isMissing(error) || isDenied(error)) return undefined;
    throw error;
  }
  return parts;
}

async function sendParts(upload: FileUpload, uploadId: string, stored: ReadonlyMap<number, Part>): Promise<Part[]> {
  const { file, onProgress } = upload;
  const partBytes = partBytesOf(file);
  const failed = new AbortController();
  const signal = AbortSignal.any([upload.signal, failed.signal]);
  const sendPart = async (PartNumber: number): Promise<Part> => {
    signal.throwIfAborted();
    const body = file.slice((PartNumber - 1) * partBytes, PartNumber * partBytes);
    const checksum = await sha256(body);
    const earlier = stored.get(PartNumber);
    if (earlier?.ChecksumSHA256 === checksum) {
      onProgress(body.size);
      return earlier;
    }
    const ETag = await put({ ...upload, signal }, { body, checksum, query: { partNumber: PartNumber, uploadId } });
    return { PartNumber, ETag, ChecksumSHA256: checksum };
  };
  const parts: Part[] = [];
  let taken = 0;
  const work = async () => {
    while (taken * partBytes < file.size) {
      const number = ++taken;
      parts[number - 1] = await inSlot(() => sendPart(number));
    }
  };
  const workers = Math.min(maxParallel, Math.ceil(maxHashedBytes / partBytes));
  await Promise.all(Array.from({ length: workers }, () => work().catch((error: unknown) => failed.abort(error))));
  signal.throwIfAborted();
  return parts;
}

/** Returns a function that runs at most `count` pieces of work at once. */
function createSlots(count: number) {
  let used = 0;
  const waiting: (() => void)[] = [];
  return async <Result>(work: () => Promise<Result>): Promise<Result> => {
    if (used < count) used += 1;
    else await new Promise<void>((resolve) => waiting.push(resolve));
    try {
      return await work();
    } finally {
      const next = waiting.shift();
      if (next === undefined) used -= 1;
      else next();
    }
  };
}

/** All uploads of the page share these slots. */
const inSlot = createSlots(maxParallel);

async function digestOf(blob: Blob): Promise<ArrayBuffer> {
  const bytes = await blob.arrayBuffer().catch(() => {
    throw new ApiError(400, 'unreadable', 'The file cannot be read', 'it may have changed; select it again');
  });
  return await crypto.subtle.digest('SHA-256', bytes);
}

async function sha256(blob: Blob): Promise<string> {
  return btoa(String.fromCharCode(...new Uint8Array(await digestOf(blob))));
}

async function withRetries<Result>(signal: AbortSignal, attempt: () => Promise<Result>): Promise<Result> {
  for (const delayMs of retryDelaysMs) {
    try {
      return await attempt();
    } catch (error) {
      const status = error instanceof ApiError ? error.status : 400;
      if (![0, 408, 429, 500, 502, 503, 504].includes(status)) throw error;
    }
    const waited = AbortSignal.any([signal, AbortSignal.timeout(delayMs)]);
    if (!waited.aborted) await new Promise((resolve) => waited.addEventListener('abort', resolve));
    signal.throwIfAborted();
  }
  return attempt();
}

type Put = Required<Pick<Target, 'query'>> & {
  readonly body: Blob;
  readonly checksum: string;
  readonly headers?: Readonly<Record<string, string>>;
};

/** Returns the ETag. It uses XMLHttpRequest, because `fetch` does not report the progress of a request's body. */
function put(
  { bucket, key, signal, onProgress }: FileUpload,
  { body, checksum, headers, query }: Put,
): Promise<string> {
  return withRetries(signal, async () => {
    signal.throwIfAborted();
    const request = new XMLHttpRequest();
    const abort = () => request.abort();
    let stall = setTimeout(abort, stallMs);
    let reported = 0;
    const report = (bytes: number) => {
      onProgress(bytes - reported);
      reported = bytes;
    };
    request.upload.onprogress = ({ loaded }) => {
      report(loaded);
      clearTimeout(stall);
      stall = setTimeout(abort, stallMs);
    };
    request.open('PUT', urlOf({ bucket, key, query }));
    for (const [name, value] of Object.entries({ ...headers, 'x-amz-checksum-sha256': checksum }))
      request.setRequestHeader(name, value);
    signal.addEventListener('abort', abort);
    await new Promise((resolve) => {
      request.onloadend = resolve;
      request.send(body);
    });
    signal.removeEventListener('abort', abort);
    clearTimeout(stall);
    const { status, responseText } = request;
    report(status === 200 ? body.size : 0);
    if (status === 200) return request.getResponseHeader('etag') ?? '';
    signal.throwIfAborted();
    if (status === 401) window.dispatchEvent(new Event(sessionEnded));
    if (status === 0) throw new ApiError(0, 'unreachable', 'The connection to the server was lost');
    throw await s3ErrorOf(new Response(responseText, { status }));
  });
}
