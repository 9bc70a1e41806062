/**
 * Cuts stored content again, at the boundaries of its tensors. A block that already has the right boundaries is kept.
 * Every other one is assembled from verified ranges of the old blocks and written like any block, so a volume that
 * already has it writes nothing. The caller must keep the old blocks referenced until it has committed the new ones.
 */

import { assert } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { eachBounded } from '../../../base/async/promises.ts';
import { Steps } from '../../../base/async/steps.ts';
import { acquireMemory } from '../../../base/async/transfer-permits.ts';
import { giveAtEnd } from '../../../base/block-memory.ts';
import { isCodedClass } from '../../../base/erasure-code.ts';
import { memoize } from '../../../base/memoize.ts';
import { GiB } from '../../../base/units.ts';
import type { BlockRef } from '../../catalog/codec/fields.ts';
import type { Content, VersionRecord } from '../../catalog/records/version.ts';
import { checkBlock } from '../content/check-name.ts';
import { type PlacedRef, walkContent } from '../content/manifest.ts';
import { ContentBuilder } from '../content/write-content.ts';
import type { WriteSession } from '../content/write-session.ts';
import type { ObjectContext } from '../context.ts';
import { blockEnd, isCut, minCutBytes, type Sections, sectionsOf } from './boundaries.ts';
import { headerBytesOf, parseLongHeader, signatureBytes } from './safetensors.ts';

export type StoredFile = Content & Pick<VersionRecord, 'bytes' | 'encryption'>;

type Range = { readonly from: number; readonly to: number };

/** A cut keeps the list of blocks in memory, so a file with more blocks stays as it is. */
const maxBlocks = 32_768;
const freeRepeatedBytes = GiB / 4;

/** Whether the record alone allows that the version is cut. Equal tensors have different ciphertexts. */
export function mayBeCut({ limits }: ObjectContext, file: Pick<StoredFile, 'bytes' | 'encryption'>): boolean {
  return file.encryption === undefined && file.bytes >= minCutBytes(limits.largeTensorBytes);
}

/** Reads the first bytes of the file. Resolves with undefined if it is not a safetensors file. */
export async function readHeaderBytes(context: ObjectContext, file: StoredFile, options: CallOptions) {
  const headerBytes = headerBytesOf(await readBeginning(context, file, signatureBytes, options));
  return headerBytes !== undefined && headerBytes <= file.bytes ? headerBytes : undefined;
}

export type CutOptions = CallOptions & {
  readonly blockBytes: number;
  /** Called after each block that was written. The work waits for the returned promise. */
  readonly onBlock?: ((bytes: number) => Promise<void>) | undefined;
};

/** Resolves with the new content, or with undefined if the file is cut already or is not suitable. */
export async function cutStored(
  context: ObjectContext,
  session: WriteSession,
  file: StoredFile,
  { blockBytes, onBlock, signal }: CutOptions,
): Promise<Content | undefined> {
  assert(session.classId === file.classId, 'blocks can be kept only within their placement class');
  const options = { signal };
  const headerBytes = await readHeaderBytes(context, file, options);
  if (headerBytes === undefined || file.bytes > maxBlocks * blockBytes) return undefined;
  const old = await listBlocks(context, file, options);
  if (old === undefined) return undefined;
  const sections = await readSections(context, file, headerBytes, options);
  if (sections === undefined) return undefined;
  const oldRefs = old.map(({ ref }) => ref);
  // A copy from a bucket with another block size should go on sharing the blocks of its source.
  const largestBytes = oldRefs.reduce((most, { bytes }) => Math.max(most, bytes), context.limits.minBlockBytes);
  if (isCut(oldRefs, sections, largestBytes)) return undefined;
  const refs: BlockRef[] = [];
  const checkSource = memoize(({ ref }: PlacedRef) => checkBlock(context, { ...ref, classId: file.classId }, options));
  const steps = new Steps(context.clock);
  const cutBlock = async ({ index, range, sources }: NewBlock) => {
    if (steps.isPauseDue()) await steps.pause(options);
    const [first] = sources;
    const bytes = range.to - range.from;
    const fits = first?.at === range.from && first.ref.bytes === bytes;
    if (fits) refs[index] = first.ref;
    else {
      if (isCodedClass(file.classId)) for (const source of sources) await checkSource(source);
      refs[index] = await writeRange(context, session, { range, sources }, options);
      await onBlock?.(bytes);
    }
  };
  const bounds = { atOnce: 8, maxBytes: 2 * blockBytes, bytesOf: ({ range }: NewBlock) => range.to - range.from };
  await eachBounded(newBlocks(old, sections, blockBytes), bounds, cutBlock, options);
  assert(refs.reduce((sum, { bytes }) => sum + bytes, 0) === file.bytes, 'the new blocks cover the whole file');
  const builder = new ContentBuilder(context, session, options);
  for (const ref of refs) await builder.add(ref);
  return { manifest: undefined, manifestDepth: undefined, ...(await builder.finish()) };
}

/**
 * Resolves with undefined if there are too many blocks, or if most are repetitions. New boundaries would turn each
 * repetition into new data, which nobody has uploaded.
 */
async function listBlocks(context: ObjectContext, file: StoredFile, options: CallOptions) {
  const blocks: PlacedRef[] = [];
  const names = new Set<string>();
  let allowedBytes = freeRepeatedBytes;
  for await (const placed of walkContent(context, file, options)) {
    const { name, bytes } = placed.ref;
    allowedBytes += names.has(name) ? -bytes : bytes;
    names.add(name);
    if (blocks.push(placed) > maxBlocks || allowedBytes < 0) return undefined;
  }
  return blocks;
}

async function readSections(context: ObjectContext, file: StoredFile, headerBytes: number, options: CallOptions) {
  using _ = await acquireMemory(context, headerBytes, { ...options, waitsFor: 'disks', isFirst: false });
  const header = await readBeginning(context, file, headerBytes, options);
  const sections = sectionsOf(await parseLongHeader(header, options), context.limits.largeTensorBytes);
  return sections?.at(-1) === file.bytes ? sections : undefined;
}

async function readBeginning(context: ObjectContext, file: StoredFile, bytes: number, options: CallOptions) {
  const range = { from: 0, to: bytes };
  const sources = await Array.fromAsync(walkContent(context, file, { ...options, ...range }));
  const pieces = await readRange(context, file.classId, { range, sources }, options);
  using _ = giveAtEnd(pieces);
  return Buffer.concat(pieces);
}

/** A range of the file, with the old blocks that hold it. */
type Located = { readonly range: Range; readonly sources: readonly PlacedRef[] };
type NewBlock = Located & { readonly index: number };

function* newBlocks(old: readonly PlacedRef[], sections: Sections, blockBytes: number): Generator<NewBlock> {
  let [index, from] = [0, 0];
  let to = blockEnd(sections, blockBytes, from);
  let sources: PlacedRef[] = [];
  for (const placed of old) {
    const end = placed.at + placed.ref.bytes;
    while (from < end) {
      sources.push(placed);
      if (to > end) break;
      yield { index: index++, range: { from, to }, sources };
      from = to;
      to = blockEnd(sections, blockBytes, to);
      sources = [];
    }
  }
}

async function writeRange(context: ObjectContext, session: WriteSession, located: Located, { signal }: CallOptions) {
  const { from, to } = located.range;
  const waitsFor = context.blocks.waitReason(session.classId);
  using _ = await acquireMemory(context, to - from, { waitsFor, isFirst: false, signal });
  const pieces = await readRange(context, session.classId, located, { signal });
  using _pieces = giveAtEnd(pieces);
  // A file needs its space twice until its old blocks are collected, and uploads need the last space more.
  const { ref } = await session.write(pieces, { signal, isBackground: true });
  return ref;
}

async function readRange({ blocks }: ObjectContext, classId: number, located: Located, { signal }: CallOptions) {
  const { from, to } = located.range;
  const pieces: Uint8Array[] = [];
  for (const { ref, at } of located.sources) {
    const range = { from: Math.max(from - at, 0), to: Math.min(to - at, ref.bytes), of: ref.bytes };
    pieces.push(await blocks.read({ name: ref.name, classId }, { signal, range, skipsTiers: true }));
  }
  return pieces;
}
