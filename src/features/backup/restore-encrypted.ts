/** Encrypts a version while it is restored, because it was saved unencrypted and its bucket now has a default. */

import { present } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { throwIfBug } from '../../base/errors.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import { writeContent } from '../../store/object/content/write-content.ts';
import type { WriteSession } from '../../store/object/content/write-session.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { chooseEncryption, wrapContentKey } from '../../store/object/encryption/content-keys.ts';
import type { PooledBuffer } from '../../store/object/store.ts';
import { blocksOf, type ReadBlock } from './records.ts';

export function needsEncryption(bucket: BucketRecord, version: VersionRecord): boolean {
  return version.encryption === undefined && bucket.encryption?.kind !== undefined;
}

type Task = {
  readonly session: WriteSession;
  readonly bucket: BucketRecord;
  readonly version: VersionRecord;
  readonly read: ReadBlock;
  readonly onBytes: (bytes: number) => void;
};

/**
 * Returns the version with its new blocks, or undefined if the backup lacks a block. The ETag stays the same, so that a
 * repeated restore recognizes the object.
 */
export async function storeEncrypted(
  context: ObjectContext,
  { session, bucket, version, read, onBytes }: Task,
  options: CallOptions,
): Promise<VersionRecord | undefined> {
  const wanted = present(chooseEncryption(bucket, undefined), 'the default encryption');
  const { key, record: encryption } = await wrapContentKey(context, wanted, options);
  let isWhole = true;
  async function* plainBlocks(): AsyncGenerator<PooledBuffer> {
    for await (const block of blocksOf(version, read)) {
      const bytes = block.isManifest ? block.content : await read(block.name);
      isWhole = bytes !== undefined;
      if (bytes === undefined) return;
      if (!block.isManifest) yield { bytes, release: () => undefined };
      onBytes(block.bytes);
    }
  }
  const seal = async () => ({ checksum: undefined });
  const body = { buffers: plainBlocks(), declaredBytes: version.bytes, md5: undefined, seal };
  // The limit for the body of a request does not apply to a restore.
  const unlimited = { ...context, limits: { ...context.limits, maxBodyBytes: version.bytes } };
  const rule = { ...options, blockBytes: bucket.blockBytes, md5Etags: false, stream: { key, number: 0 } };
  try {
    const { content } = await writeContent(unlimited, session, body, rule);
    return { ...version, manifest: undefined, manifestDepth: undefined, ...content, encryption };
  } catch (error) {
    if (isWhole) throw error;
    throwIfBug(error);
    return undefined;
  }
}
