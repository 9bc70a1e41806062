/**
 * An *early part* records data that a replica has received before it commits the version. It is stored as a part that
 * belongs to no upload, so that garbage collection protects its blocks, and deletes the record in the end if nobody
 * else does. There are three kinds:
 *
 * - The part of a *task* has a few blocks that one node has fetched. It only saves fetching them again. Its id comes
 *   from the bucket and the key, so the link can delete these parts when it has committed a version of that key.
 * - An *announced* part is that of a task for an open upload. Its id comes from the link, and its key continues with
 *   the upload, so the link can delete the parts of an upload that has ended, or all of its own. It gives way to all
 *   other data.
 * - The part that has the whole content of a version gets its id from that content, so the link can find it. The link
 *   commits the version in place of the part, as the completion of an upload does, and need not look at any block.
 *   A standby gets the parts of uploads in the same way.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { concatBytes, equalBytes, hex } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { BucketId, UploadId } from '../../../contracts/storage/ids.ts';
import { idKey, rangeOf, uint16Key } from '../../../store/catalog/codec.ts';
import { type Content, haveSameBlocks } from '../../../store/catalog/records/version.ts';
import { unchanged } from '../../../store/catalog/stored.ts';
import {
  type Announced,
  earlyPartDigest,
  idOfAnnounced,
  type PartRecord,
  partCodec,
  partKey,
  partsOf,
} from '../../../store/catalog/uploads.ts';
import type { Commit, Kv, Put } from '../../../store/kv/kv.ts';

/** The content of a version, with the placement class that it has in the replica. */
export type EarlyContent = Content & { readonly bucketId: BucketId };

/** Returns the upload id of the early parts that have exactly this content. Each write has its own part number. */
function idOfWhole({ bucketId, classId, blocks, manifest }: EarlyContent): UploadId {
  const names = [bucketId, classId, manifest?.name, ...blocks.map(({ name }) => name)];
  return hex(earlyPartDigest(names)) as UploadId;
}

/** Returns the upload id of the early parts of all tasks for this key. */
export function idOfTasks({ bucketId, key }: Pick<PartRecord, 'bucketId' | 'key'>): UploadId {
  return hex(earlyPartDigest(['tasks', bucketId, key])) as UploadId;
}

/** Returns the range of the catalog that has the early parts of these uploads. */
export function announcedPartsOf(announced: Announced): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('part', idKey(idOfAnnounced(announced)), uint16Key(0), idKey(announced.upload ?? ''));
}

type NewPart = EarlyContent & Pick<PartRecord, 'key' | 'bytes' | 'modifiedAtMs' | 'isOfVersion'>;

/** `number` is from 0 to 65,535. A part of the same content and number is replaced. */
export function putOfWhole(part: NewPart, number: number): Put {
  const uploadId = idOfWhole(part);
  return { key: partKey(uploadId, number), value: encodePart(part, { uploadId, number }) };
}

/** An object can need more tasks than there are part numbers, so the key ends with a digest of the task's blocks. */
export function putOfTask(part: NewPart, announced?: Announced): Put {
  const uploadId = announced === undefined ? idOfTasks(part) : idOfAnnounced(announced);
  const prefix = announced === undefined ? partKey(uploadId, 0) : announcedPartsOf(announced).from;
  const key = concatBytes(prefix, earlyPartDigest([part.classId, ...part.blocks.map(({ name }) => name)]));
  return { key, value: encodePart(part, { uploadId, number: 0, isAnnounced: announced !== undefined || undefined }) };
}

function encodePart(part: NewPart, identity: Pick<PartRecord, 'uploadId' | 'number' | 'isAnnounced'>): Uint8Array {
  const { bucketId, key, bytes, modifiedAtMs, classId, blocks, manifest, manifestDepth, isOfVersion } = part;
  const content = { classId, blocks, manifest, manifestDepth };
  return partCodec.encode({
    ...content,
    ...identity,
    bucketId,
    key,
    bytes,
    etag: '',
    modifiedAtMs,
    isEarly: true,
    isOfVersion,
  });
}

/** The content is compared, because an id is short enough that a client could make two contents with the same one. */
async function findWhole(kv: Kv, content: EarlyContent, limit: number, options: CallOptions) {
  const { entries } = await kv.range({ ...partsOf(idOfWhole(content)), limit }, options);
  return entries
    .map(({ key, value }) => ({ key, value, record: partCodec.decode(value) }))
    .filter(({ record }) => record.isEarly === true && haveSameBlocks(record, content));
}

/** Returns an early part with exactly this content, other than those with the keys `taken`. */
export async function findEarlyPart(kv: Kv, content: EarlyContent, taken: readonly Uint8Array[], options: CallOptions) {
  const found = await findWhole(kv, content, taken.length + 1, options);
  return found.find(({ key }) => !taken.some((other) => equalBytes(key, other)));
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
