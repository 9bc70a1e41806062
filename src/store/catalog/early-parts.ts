/**
 * An *early part* records data that a standby has received before the home committed its version. It is stored as a
 * part that belongs to no upload, so that garbage collection protects its blocks, and deletes the record in the end if
 * nobody else does.
 *
 * The early part that has the whole content of a version gets its id from that content, so the link can find it. The
 * link commits the version in place of the part, as the completion of an upload does, and need not look at any block.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { hex, utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { sha256 } from '../../base/hash.ts';
import { type BucketId, idBytes, type UploadId } from '../../base/ids.ts';
import type { Commit, Kv } from '../kv/kv.ts';
import { partCodec, partsOf } from './records/part.ts';
import { type Content, haveSameBlocks } from './records/version.ts';
import { unchanged } from './stored.ts';

/** The content of a version, with the placement class that it has in the standby. */
export type EarlyContent = Content & { readonly bucketId: BucketId };

/** Returns the upload id of the early parts that have exactly this content. Each write has its own part number. */
export function idOfWhole({ bucketId, classId, blocks, manifest }: EarlyContent): UploadId {
  const names = [bucketId, classId, manifest?.name, ...blocks.map(({ name }) => name)];
  return hex(sha256(utf8(names.join(' '))).subarray(0, idBytes)) as UploadId;
}

/** The content is compared, because an id is short enough that a client could make two contents with the same one. */
async function findWhole(kv: Kv, content: EarlyContent, limit: number, options: CallOptions) {
  const { entries } = await kv.range({ ...partsOf(idOfWhole(content)), limit }, options);
  return entries
    .map(({ key, value }) => ({ key, value, record: partCodec.decode(value) }))
    .filter(({ record }) => record.isEarly === true && haveSameBlocks(record, content));
}

export async function hasArrivedEarly(kv: Kv, content: EarlyContent, options: CallOptions): Promise<boolean> {
  return (await findWhole(kv, content, 1, options)).length > 0;
}

/**
 * Plans to delete one early part for each content. The commit then fails unless the blocks are still protected. Rejects
 * with `conflict` if a content has no early part any more.
 */
export async function planTakingEarlyParts(
  kv: Kv,
  contents: readonly EarlyContent[],
  options: CallOptions,
): Promise<Required<Pick<Commit, 'expect' | 'delete'>>> {
  const parts = [];
  for (const equal of Map.groupBy(contents, idOfWhole).values()) {
    const found = await findWhole(kv, equal[0] as EarlyContent, equal.length, options);
    if (!equal.every((content) => found.some(({ record }) => haveSameBlocks(record, content))))
      throw new CopysetError('conflict', 'the data of a version was given up while its change was on its way');
    parts.push(...found);
  }
  return { expect: parts.map(unchanged), delete: parts.map(({ key }) => key) };
}
