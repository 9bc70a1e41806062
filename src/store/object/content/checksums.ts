/**
 * Checksums of parts, multipart objects and copies. A client's checksum is either verified or rejected, never ignored.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import type { Steps } from '../../../base/async/steps.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import {
  type ChecksumKind,
  type ChecksumValue,
  combineChecksums,
  compositeChecksum,
  isCombinable,
  type ObjectChecksum,
  startChecksum,
} from '../../../contracts/s3/checksum.ts';
import type { PartRecord, UploadRecord } from '../../catalog/uploads.ts';
import type { ObjectContext } from '../context.ts';
import { type Readable, readInSteps } from '../encryption/read-plain.ts';
import type { UploadChecksum } from '../store.ts';
import type { WrittenContent } from './write-content.ts';

/** Returns a checksum of this kind over all bytes. The content is read only if that checksum is not known yet. */
export async function checksumOfContent(
  context: ObjectContext,
  { bytes, checksum, ...readable }: Readable & Pick<WrittenContent, 'bytes' | 'checksum'>,
  kind: ChecksumKind,
  options: CallOptions,
): Promise<ObjectChecksum> {
  if (checksum?.kind === kind && checksum.type === 'whole') return checksum;
  await context.readPace?.pay(bytes, options);
  const hasher = await startChecksum(kind);
  for await (const slice of readInSteps(context, readable, { from: 0, to: bytes }, options)) hasher.update(slice);
  return { kind, type: 'whole', digest: hasher.digest() };
}

/** Rejects a checksum whose algorithm differs from the one that the upload was created with, as S3 does. */
export function checkChecksumKind({ checksumKind }: UploadRecord, sent: ChecksumValue | undefined): void {
  if (sent === undefined || checksumKind === undefined || sent.kind === checksumKind) return;
  const [announced, other] = [checksumKind.toUpperCase(), sent.kind.toUpperCase()];
  throw wrongKind(`the upload was created with the checksum ${announced}, but this request has ${other}`);
}

type InSteps = CallOptions & { readonly steps: Steps };

const partsPerStep = 100;

/**
 * Combines the checksums of the parts, and compares the result with the checksum that the client expects. If the upload
 * was created without an algorithm, the expected checksum may be a full-object or a composite checksum, and the default
 * is a CRC64NVME.
 */
export async function checksumOfParts(
  upload: UploadRecord,
  parts: readonly PartRecord[],
  expected: ChecksumValue | undefined,
  call: InSteps,
): Promise<ObjectChecksum | undefined> {
  checkChecksumKind(upload, expected);
  const { checksumKind, checksumType } = upload;
  if (expected === undefined) {
    return await combine(parts, { kind: checksumKind ?? 'crc64nvme', type: checksumType ?? 'whole' }, call);
  }
  const { kind } = expected;
  const possible = isCombinable(kind) ? (['whole', 'composite'] as const) : (['composite'] as const);
  for (const type of checksumType === undefined ? possible : [checksumType]) {
    const checksum = await combine(parts, { kind, type }, call);
    if (checksum === undefined) {
      const name = kind.toUpperCase();
      throw wrongKind(`the ${name} of the object cannot be verified, because not every part was sent with a ${name}`);
    }
    if (equalBytes(expected.digest, checksum.digest)) return checksum;
  }
  throw new CopysetError('request.digest_mismatch', 'the parts do not have the checksum of the object');
}

/** Combines the checksums of the parts. Returns undefined if any part has no checksum of this kind. */
async function combine(
  parts: readonly PartRecord[],
  { kind, type }: UploadChecksum,
  { steps, signal }: InSteps,
): Promise<ObjectChecksum | undefined> {
  const pieces = parts.flatMap(({ bytes, checksum, crc64 }) => {
    if (checksum?.kind === kind && checksum.type === 'whole') return [{ bytes, digest: checksum.digest }];
    return kind === 'crc64nvme' && crc64 !== undefined ? [{ bytes, digest: crc64 }] : [];
  });
  if (pieces.length < parts.length) return undefined;
  const digests = pieces.map((piece) => piece.digest);
  if (type === 'composite') return { kind, type, digest: await compositeChecksum(kind, digests) };
  let digest = combineChecksums(kind, []);
  for (let at = 0; at < pieces.length; at += partsPerStep) {
    if (steps.isPauseDue()) await steps.pause({ signal });
    // The size of the first piece does not affect the result.
    digest = combineChecksums(kind, [{ digest, bytes: 0 }, ...pieces.slice(at, at + partsPerStep)]);
  }
  return { kind, type, digest };
}

function wrongKind(message: string): CopysetError {
  return new CopysetError('request.invalid', message, { details: { what: 'checksum' } });
}
