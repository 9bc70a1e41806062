/**
 * Uploads a file, in parts if it is large. The store verifies the SHA-256 of the file or of each part, and records it
 * for later comparisons. An interrupted upload resumes where it stopped.
 */
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { sha256 } from '../../../base/hash/hash.ts';
import { maxSmallBytes, type S3ObjectHeaders, type S3Path, type S3UploadPath } from '../../../clients/s3/client.ts';
import { checksumOf, hasSameContent, isSameChecksum } from '../../../clients/transfer/checksums.ts';
import { unlessDenied } from '../../../clients/transfer/denied.ts';
import { maxParts, type Outcome, type Protection, type TransferContext } from '../../../clients/transfer/transfer.ts';
import { withFence } from '../../../clients/transfer/upload-states.ts';
import {
  abandonUpload,
  cutParts,
  findUploadedParts,
  type SendPart,
  type UploadedParts,
  uploadParts,
} from '../../../clients/transfer/uploaded-parts.ts';
import type { SourceFile } from './source-file.ts';

const kind = 'sha256';

type UploadContext = TransferContext & {
  /**
   * Whether the store must confirm this very upload. An existing object with a matching checksum is then not enough,
   * because it may be an old object whose data has been lost.
   */
  readonly mustWrite: boolean;
  readonly headers?: S3ObjectHeaders;
  readonly protection?: Protection | undefined;
};

export function uploadFile(source: SourceFile, target: S3Path, context: UploadContext): Promise<Outcome> {
  if (source.bytes <= maxSmallBytes) return putSmall(source, target, context);
  return (source.bytes > context.partBytes ? putParts : putWhole)(source, target, context);
}

/** It closes the file early, because hundreds of small files wait for their batch at once. */
async function putSmall(source: SourceFile, target: S3Path, context: UploadContext): Promise<Outcome> {
  const { client, onBytes, headers = {} } = context;
  const content = await source.take();
  const checksum = { kind, digest: sha256(content) } as const;
  const etag = await whileUnchanged(source, client.put(target, content, { ...context.protection, checksum, headers }));
  onBytes(source.bytes);
  return { bytes: source.bytes, resumedBytes: 0, etag };
}

async function putWhole(source: SourceFile, target: S3Path, context: UploadContext): Promise<Outcome> {
  const { client, pieces, onBytes, headers = {} } = context;
  using _ = await pieces.acquire();
  const body = source.body(0, source.bytes);
  const checksum = await checksumOf(kind, source.scan());
  await source.expectUnchanged();
  const etag = await whileUnchanged(source, client.put(target, body, { ...context.protection, checksum, headers }));
  onBytes(source.bytes);
  return { bytes: source.bytes, resumedBytes: 0, etag };
}

async function putParts(source: SourceFile, target: S3Path, context: UploadContext): Promise<Outcome> {
  const { client, states } = context;
  const { upload, partBytes, uploaded } = await beginOrResume(source, target, context);
  const send: SendPart = async (number, { from, to }) => {
    const body = source.body(from, to);
    const checksum = await checksumOf(kind, source.scan(from, to));
    const known = uploaded.get(number);
    if (known !== undefined && isSameChecksum(known.checksum ?? checksum, checksum))
      return { etag: known.etag, checksum, isResumed: true };
    return { etag: await client.uploadPart(upload, number, body, { checksum }), checksum };
  };
  const sending = uploadParts(cutParts(source.bytes, partBytes), send, context);
  const { parts, resumedBytes } = await whileUnchanged(source, sending);
  const etag = await client
    .completeUpload(upload, parts)
    .catch((error: unknown) => completedBefore(error, { source, target }, context));
  await states.forget(nameOf(source, target, context));
  return { bytes: source.bytes, resumedBytes, etag };
}

/**
 * Waits for an upload and then checks that the file has not changed. If it has, the store rejects the checksum, and
 * this check replaces that error with the real reason.
 */
async function whileUnchanged<T>(source: SourceFile, sending: Promise<T>): Promise<T> {
  try {
    return await sending;
  } finally {
    await source.expectUnchanged();
  }
}

type OpenUpload = { readonly upload: S3UploadPath; readonly partBytes: number; readonly uploaded: UploadedParts };

async function beginOrResume(source: SourceFile, target: S3Path, context: UploadContext): Promise<OpenUpload> {
  const { client, states, headers = {} } = context;
  const name = nameOf(source, target, context);
  const version = withFence(`${source.version} ${kind}`, client.fences?.get(target.bucket));
  const state = await states.find(name);
  if (state !== undefined) {
    const upload = { ...target, uploadId: state.uploadId };
    const parts = cutParts(source.bytes, state.partBytes);
    const uploaded = state.version === version ? await findUploadedParts(upload, parts, context) : undefined;
    if (uploaded !== undefined) return { upload, partBytes: state.partBytes, uploaded };
    await abandonUpload(upload, context);
  }
  const partBytes = Math.max(context.partBytes, Math.ceil(source.bytes / maxParts));
  const uploadId = await client.createUpload(target, {
    ...context.protection,
    checksum: { kind, isComposite: true },
    headers,
  });
  await states.keep(name, { uploadId, version, partBytes });
  return { upload: { ...target, uploadId }, partBytes, uploaded: new Map() };
}

/**
 * Handles a failed completion. If the response to an earlier attempt was lost, the object exists but the upload is
 * gone. Returns the object's ETag if the object has the file's content, and otherwise throws.
 */
async function completedBefore(
  error: unknown,
  { source, target }: { readonly source: SourceFile; readonly target: S3Path },
  { client, mustWrite }: UploadContext,
): Promise<string> {
  if (!isCopysetError(error, 'not_found')) throw error;
  if (mustWrite)
    throw new CopysetError('conflict', 'the store did not confirm the upload; run the command again', { cause: error });
  const info = await client.head(target, { withChecksum: true }).catch(unlessDenied);
  const scan = () => source.scan();
  if (info?.bytes !== source.bytes || !(await hasSameContent(client, scan, { path: target, info }))) throw error;
  return info.etag;
}

function nameOf({ path }: SourceFile, target: S3Path, { client }: TransferContext) {
  return { endpoint: client.endpoint, ...target, path };
}
