/**
 * An edge cannot verify the keys of applications, but their downloads should come from its cache.
 *
 * 1. The edge forwards the GET, and says that it accepts a read plan.
 * 2. The S3 API of the site authorizes the request as usual. It returns the headers and a plan, and reads no block.
 * 3. This file removes the secrets from the plan's version, and adds a *pass*: the version's block references, signed
 *    by the site.
 * 4. The edge sends that one body from its cache. It shows the pass when it fetches a block, so the download continues
 *    if the version is deleted, replaced or given other blocks meanwhile.
 */

import { present } from '../../../base/assert.ts';
import { concatBytes, hex, utf8 } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { memoize } from '../../../base/collections/memoize.ts';
import { encryptedBytes } from '../../../base/encryption/chunks.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import { equalSignatures, hmacSha256 } from '../../../base/hash/hash.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { blockRefField, defineRecord, listField, optional, required, uintField } from '../../../store/catalog/codec.ts';
import type { Content, VersionRecord } from '../../../store/catalog/records/version.ts';
import type { ReadPlan } from '../../../store/object/read-plan.ts';
import type { GroupDependencies } from '../../sites/group/dependencies.ts';

type Signer = Pick<GroupDependencies, 'dataKey'> & { readonly clock: Pick<Clock, 'wallMs'> };

/** A pass consists of a signature and this record. */
const passCodec = defineRecord('pass of a read plan', 1, {
  classId: required(1, uintField),
  blocks: required(2, listField(blockRefField)),
  manifest: optional(3, blockRefField),
  manifestDepth: optional(4, uintField),
  madeAtMs: required(5, uintField),
});
const signatureBytes = 32;
/** Garbage collection keeps the blocks of a deleted version this long. Reading them later would look like a loss. */
const passLifetimeMs = 2 * 3_600_000;

/**
 * Of an encrypted version, an edge gets no wrapped key and no digests of the content. With SSE-C, it gets no blocks.
 */
export function versionForEdge(version: VersionRecord): VersionRecord {
  if (version.encryption === undefined) return version;
  const { kind, partNumbers } = version.encryption;
  return {
    ...version,
    ...(kind === 'sse-c' && { blocks: [], manifest: undefined }),
    encryption: { kind, partNumbers, wrappedKey: new Uint8Array() },
    checksum: version.checksum && { ...version.checksum, digest: new Uint8Array() },
    digests: undefined,
    partDigests: undefined,
  };
}

/** Runs step 3. Every range of a download gets a plan, so the large fields that reading does not need are left out. */
export function planForEdge(signer: Signer, whole: ReadPlan): ReadPlan {
  const plan = withNeededParts(whole);
  const { encryption, partBytes } = plan.version;
  const trimmed = { metadata: {}, tags: undefined, partDigests: undefined, partBytes: encryption && partBytes };
  return {
    ...plan,
    version: { ...versionForEdge(plan.version), ...trimmed },
    pass: makePass(signer, plan.bucket, plan.version),
  };
}

/** A list of 10,000 parts has 80 KB. For 200 members that read ranges of 8 MiB, that would be twice the object. */
function withNeededParts(plan: ReadPlan): ReadPlan {
  const { version, from, to } = plan;
  const { encryption, partBytes = [] } = version;
  if (encryption?.partNumbers === undefined) return plan;
  const before = { parts: 0, bytes: 0, storedBytes: 0 };
  const neededBytes: number[] = [];
  let storedBytesAfter = 0;
  let at = 0;
  for (const bytes of partBytes) {
    if (at + bytes <= from) {
      before.parts += 1;
      before.bytes += bytes;
      before.storedBytes += encryptedBytes(bytes);
    } else if (at < to) neededBytes.push(bytes);
    else storedBytesAfter += encryptedBytes(bytes);
    at += bytes;
  }
  const partNumbers = encryption.partNumbers.slice(before.parts, before.parts + neededBytes.length);
  return {
    ...plan,
    version: { ...version, partBytes: neededBytes, encryption: { ...encryption, partNumbers } },
    from: from - before.bytes,
    to: to - before.bytes,
    storedBytesBefore: before.storedBytes,
    storedBytesAfter,
  };
}

/** Signs the block references of a version in that bucket. */
export function makePass(
  signer: Signer,
  bucket: BucketId,
  { classId, blocks, manifest, manifestDepth }: Content,
): Uint8Array {
  const content = passCodec.encode({
    classId,
    blocks,
    manifest,
    manifestDepth,
    madeAtMs: Math.floor(signer.clock.wallMs()),
  });
  return concatBytes(sign(signer, bucket, content), content);
}

/** Returns undefined unless this site has recently made the pass for a version in that bucket. */
export function contentOfPass(signer: Signer, bucket: BucketId, pass: Uint8Array | undefined): Content | undefined {
  if (pass === undefined) return undefined;
  const content = pass.subarray(signatureBytes);
  const isGenuine = equalSignatures(pass.subarray(0, signatureBytes), sign(signer, bucket, content));
  if (!isGenuine) return undefined;
  const signed = passCodec.decode(content);
  return Math.abs(signer.clock.wallMs() - signed.madeAtMs) < passLifetimeMs ? signed : undefined;
}

const signingKeyOf = memoize((dataKey: Uint8Array) => deriveKey(hex(dataKey), 'copyset edge pass v1'));

function sign({ dataKey }: Signer, bucket: BucketId, content: Uint8Array): Uint8Array {
  const key = signingKeyOf(present(dataKey, 'the data key of a site with edges'));
  return hmacSha256(key, concatBytes(utf8(bucket), content));
}
