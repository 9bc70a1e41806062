/**
 * The mark phase of garbage collection. It finds every referenced block by reading all versions and parts, because
 * reference counts would drift. During the scan, a reference can move from a record that has not been read yet to one
 * that has already been read. The changes made since the start of the scan are therefore read too.
 *
 * A replica may still need the blocks of a version that was deleted. They stay referenced while the version is in a
 * bucket log, or in the changes that have not been logged yet. A replica keeps deleted versions for an undo.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { BlockName } from '../../../base/block-name.ts';
import type { BucketId } from '../../../base/ids.ts';
import { keyPrefixes } from '../../catalog/codec/keys.ts';
import { openCursor, removeCursor } from '../../catalog/cursors.ts';
import { allLogBatches, logBatchCodec, logCursorCodec, logCursorKey } from '../../catalog/records/bucket-log.ts';
import { allKept, isKeptKey } from '../../catalog/records/kept.ts';
import { allStagedBlocks, stagedBlockCodec } from '../../catalog/records/link.ts';
import { allParts, partCodec } from '../../catalog/records/part.ts';
import {
  allVersions,
  bucketOfVersion,
  type Content,
  contentDecoder,
  versionCodec,
} from '../../catalog/records/version.ts';
import { readRecord, scanRecords } from '../../catalog/stored.ts';
import type { Change, Kv } from '../../kv/kv.ts';
import type { BlockLocation, BlockStore } from '../../replica/block-store.ts';
import { walkContent } from '../content/manifest.ts';

const cursorName = 'collector';
const changesPageSize = 500;
/** Decodes only the fields that the scan needs, which is faster. */
const scannedVersion = versionCodec.only('classId', 'blocks', 'manifest', 'bytes', 'isDeleteMarker');

/** With three copies, the filter has 12 bits per block and a false positive rate of about 1 in 200. */
const bitsPerCopy = 4;
const probes = 5;

/**
 * The set of marked blocks, as a Bloom filter. It takes 75 MB for 50 million blocks with three copies each. A marked
 * block is never missed. A false positive survives only until a later pass, because each pass uses a different filter
 * size.
 */
export class Marks {
  readonly #bits: number;
  readonly #words: Uint32Array;

  constructor({ copies, pass }: { readonly copies: number; readonly pass: number }) {
    this.#bits = bitsPerCopy * copies + 2 ** 16 + (pass % 1000);
    this.#words = new Uint32Array(Math.ceil(this.#bits / 32));
  }

  add(block: BlockLocation): void {
    const { first, step } = hashesOf(block);
    for (let probe = 0; probe < probes; probe++) {
      const bit = (first + probe * step) % this.#bits;
      const word = Math.floor(bit / 32);
      this.#words[word] = (this.#words[word] as number) | (1 << (bit % 32));
    }
  }

  has(block: BlockLocation): boolean {
    const { first, step } = hashesOf(block);
    for (let probe = 0; probe < probes; probe++) {
      const bit = (first + probe * step) % this.#bits;
      if (((this.#words[Math.floor(bit / 32)] as number) & (1 << (bit % 32))) === 0) return false;
    }
    return true;
  }
}

/**
 * Derives the filter's hash values from the block's name, which is already a hash. The class is mixed in because blocks
 * with the same name in different placement classes are different blocks.
 */
function hashesOf({ name, classId }: BlockLocation): { readonly first: number; readonly step: number } {
  return { first: Number.parseInt(name.slice(0, 12), 16) + classId, step: Number.parseInt(name.slice(12, 24), 16) };
}

export type BucketUsage = { objects: number; bytes: number };

/**
 * Marks every block that is referenced when the scan ends. Resolves with the size of each bucket that has versions,
 * which the scan computes as a by-product.
 */
export async function markReferences(
  kv: Kv,
  blocks: BlockStore,
  marks: Marks,
  options: CallOptions = {},
): Promise<ReadonlyMap<BucketId, BucketUsage>> {
  const logged = await readRecord(kv, logCursorCodec, logCursorKey, options);
  const begin = await openCursor(kv, cursorName, { ...options, from: logged?.record.revision });
  for await (const { record } of scanRecords(kv, stagedBlockCodec, allStagedBlocks, options)) marks.add(record);
  for await (const { record } of scanRecords(kv, logBatchCodec, allLogBatches, options)) {
    for (const { version } of record.changes)
      if (version !== undefined) await markContent(blocks, marks, version, options);
  }
  const usage = await markRecords(kv, blocks, marks, options);
  // Stop at a fixed revision, because a busy store never runs out of changes.
  const { revision: end } = await kv.status(options);
  for (let after = begin; after < end; ) {
    const changes = await kv.changes(after, changesPageSize, options);
    for (const content of changes.flatMap(contentsOf)) await markContent(blocks, marks, content, options);
    after = changes.at(-1)?.revision ?? end;
  }
  await removeCursor(kv, cursorName, options);
  return usage;
}

/** Marks the blocks of all parts and versions. Changes that are made during the scan may be missed. */
export async function markRecords(
  kv: Kv,
  blocks: BlockStore,
  marks: Pick<Marks, 'add'>,
  options: CallOptions = {},
): Promise<ReadonlyMap<BucketId, BucketUsage>> {
  const usage = new Map<BucketId, BucketUsage>();
  for await (const { record } of scanRecords(kv, partCodec, allParts, options))
    await markContent(blocks, marks, record, options);
  for await (const { key, record } of scanRecords(kv, scannedVersion, allVersions, options)) {
    const bucket = bucketOfVersion(key);
    const { objects, bytes } = usage.get(bucket) ?? { objects: 0, bytes: 0 };
    usage.set(bucket, { objects: objects + (record.isDeleteMarker ? 0 : 1), bytes: bytes + record.bytes });
    const { classId, manifest } = record;
    if (manifest === undefined) for (const { name } of record.blocks) marks.add({ name, classId });
    else await markContent(blocks, marks, record, options);
  }
  // An unreadable manifest ends the pass here, too, because its volume may return. Kept versions expire, and are given
  // up when space is needed, so they cannot stop garbage collection for good.
  for await (const { record } of scanRecords(kv, contentDecoder, allKept, options))
    await markContent(blocks, marks, record, options);
  return usage;
}

async function markContent(
  blocks: BlockStore,
  marks: Pick<Marks, 'add'>,
  content: Content,
  options: CallOptions,
): Promise<void> {
  const { classId } = content;
  const onManifest = ({ name }: { name: BlockName }) => marks.add({ name, classId });
  for await (const { ref } of walkContent(blocks, content, { ...options, onManifest }))
    marks.add({ name: ref.name, classId });
}

/** Returns the block references of all versions, parts and staged blocks that a commit wrote. */
export function contentsOf(change: Change): Content[] {
  return change.puts.flatMap(({ key, value }): Content[] => {
    const kind = String.fromCharCode(key[0] ?? 0);
    if (kind === keyPrefixes.part) return [partCodec.decode(value)];
    if (kind === keyPrefixes.staged) {
      const { name, classId } = stagedBlockCodec.decode(value);
      return [{ classId, blocks: [{ name, bytes: 0 }] }];
    }
    if (kind !== keyPrefixes.object && !isKeptKey(key)) return [];
    const content = contentDecoder.decode(value);
    return content.blocks.length === 0 && content.manifest === undefined ? [] : [content];
  });
}
