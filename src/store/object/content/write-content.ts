/**
 * Writes the body of an object or part as blocks. Earlier blocks are written while the next block is being received. A
 * block's memory is reserved before its first byte is received, and released when enough volumes have the block.
 */

import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import type { WaitReason } from '../../../base/async/transfer-permits.ts';
import { encryptedBytes } from '../../../base/encryption/chunks.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { ClassId } from '../../../contracts/storage/block-address.ts';
import type { BlockRef } from '../../catalog/codec.ts';
import type { SizeLimit } from '../../catalog/quotas.ts';
import type { Content } from '../../catalog/records/version.ts';
import type { BlockToWrite } from '../../replica/block-store.ts';
import { minFileRangeBytes } from '../../replica/piece.ts';
import { sealAt } from '../../volume/stored-form.ts';
import type { ObjectContext } from '../context.ts';
import { parityIn } from '../fill/block-space.ts';
import { BodyFiller } from '../fill/body-filler.ts';
import type { BodyEnd, Filled, Filler, FillRule } from '../fill/contract.ts';
import type { WithStandby } from '../standby-transfer.ts';
import type { AnyBody, PartPlace } from '../store.ts';
import { BlockReservations, type ReservedBlock } from './block-reservations.ts';
import { ManifestBuilder } from './manifest.ts';
import type { WriteSession } from './write-session.ts';

export type WrittenContent = BodyEnd & {
  readonly content: Content;
  readonly bytes: number;
};

type WriteRule = CallOptions &
  WithStandby &
  Pick<FillRule, 'md5Etags' | 'hidesMd5' | 'computesCrc64' | 'stream'> & {
    readonly blockBytes: number;
    /** Whether a safetensors file is cut at the boundaries of its tensors. The body must be plain. */
    readonly cutsTensors?: boolean | undefined;
    /** Set if the body is only a part of that file. */
    readonly place?: PartPlace | undefined;
    readonly quota?: SizeLimit | undefined;
  };

/** Stores a body durably and verifies its checksums. Nothing is visible before the commit. */
export async function writeContent(
  context: ObjectContext,
  session: WriteSession,
  body: AnyBody,
  options: WriteRule,
): Promise<WrittenContent> {
  const { maxBodyBytes } = context.limits;
  const { declaredBytes } = body;
  if (declaredBytes !== undefined && declaredBytes > maxBodyBytes) throw tooLarge(maxBodyBytes);
  const { stream, quota, place, signal } = options;
  const { classId } = session;
  const blockBytes = stream === undefined ? options.blockBytes : encryptedBlockBytes(context, options.blockBytes);
  // The last block of a body that is too large ends right after the limit, so that the body is refused at once.
  const maxBytes = declaredBytes ?? Math.min(maxBodyBytes, quota?.maxBytes ?? Infinity) + 1;
  const maxStoredBytes = stream === undefined ? maxBytes : encryptedBytes(maxBytes);
  const filler = startFiller(context, body, classId, options);
  const sections = place?.sections?.map((end) => end - place.offset);
  const sizes = { signal, classId, blockBytes, maxStoredBytes, sections };
  const reservations = new BlockReservations(context, filler, sizes);
  const builder = new ContentBuilder(context, session, options);
  let bytes = 0;
  const onFilled = ({ receivedBytes }: Filled) => {
    context.countFilled?.('startFiller' in body ? 'data' : 'main', receivedBytes - bytes);
    bytes = receivedBytes;
    if (bytes > maxBodyBytes) throw tooLarge(maxBodyBytes);
    quota?.check(bytes);
  };
  try {
    const end = await writeBlocks({ context, session, reservations, builder, blockBytes, onFilled }, options);
    return { ...end, content: await builder.finish(), bytes };
  } finally {
    await filler.close?.();
  }
}

function startFiller(context: ObjectContext, body: AnyBody, classId: ClassId, options: WriteRule): Filler {
  const { limits, clock, random } = context;
  const { md5Etags, hidesMd5, computesCrc64, stream, cutsTensors, place, signal } = options;
  const largeTensorBytes = cutsTensors && !place?.offset ? limits.largeTensorBytes : undefined;
  const rule = { classId, md5Etags, hidesMd5, computesCrc64, stream, largeTensorBytes, fileBytes: place?.fileBytes };
  return 'startFiller' in body ? body.startFiller(rule) : new BodyFiller(body, rule, { clock, random, signal });
}

/** A block holds as much plaintext as usual. Otherwise a part of exactly one block would need a second, tiny block. */
function encryptedBlockBytes({ limits }: ObjectContext, blockBytes: number): number {
  return Math.min(encryptedBytes(blockBytes), limits.maxBlockBytes);
}

function tooLarge(maxBytes: number): CopysetError {
  const limit = `one request carries at most ${maxBytes} bytes; use a multipart upload`;
  return new CopysetError('request.too_large', limit, { details: { reason: 'body' } });
}

type BodyWrite = {
  readonly context: ObjectContext;
  readonly session: WriteSession;
  readonly reservations: BlockReservations;
  readonly builder: ContentBuilder;
  /** The usual size of a block. */
  readonly blockBytes: number;
  /** It can throw to reject the body. */
  readonly onFilled: (filled: Filled) => void;
};

/** How many blocks of one body are written at the same time. Storage engines have higher latency than disks. */
const maxParallelWrites = { disks: 2, network: 4 } as const;
/** A short block counts as its share of a full one, but at least as this much. */
const minBlockShare = 1 / 8;

async function writeBlocks(writing: BodyWrite, { signal, toStandby }: CallOptions & WithStandby): Promise<BodyEnd> {
  const { context, session, reservations, builder } = writing;
  const { classId } = session;
  const waitsFor = context.blocks.waitReason(classId);
  const running: { readonly written: Promise<BlockRef>; readonly share: number }[] = [];
  const runningShare = () => running.reduce((sum, { share }) => sum + share, 0);
  let unwritten: ReservedBlock | undefined;
  let end: BodyEnd | undefined;
  try {
    while (end === undefined) {
      const { reserved, filled } = await reservations.fillNext();
      unwritten = reserved;
      end = filled.end;
      writing.onFilled(filled);
      const block = sealFilled(filled, reserved, classId);
      if (block === undefined) break;
      const share = Math.max(minBlockShare, block.payloadBytes / writing.blockBytes);
      while (runningShare() + share > maxParallelWrites[waitsFor])
        await running.shift()?.written.then((ref) => builder.add(ref));
      const written = writeBlock(writing, block, { signal, reserved, waitsFor });
      unwritten = undefined;
      // The write is awaited below. If the body fails first, this rejection must not go unhandled.
      written.catch(() => undefined);
      running.push({ written, share });
      // The wait for the standby comes before the next reservation, so that it holds no memory.
      if (end === undefined) await toStandby?.pace({ written, classId, bytes: block.payloadBytes }, { signal });
    }
    unwritten?.release();
    for (const { written } of running) await builder.add(await written);
    return present(end, 'the end of the body');
  } catch (error) {
    // Release the memory now, so that other requests need not wait for the running writes.
    unwritten?.release();
    await Promise.allSettled(running.map(({ written }) => written));
    throw error;
  }
}

/** Describes a filled block for the volumes, without reading its bytes. */
function sealFilled(filled: Filled, { memory }: ReservedBlock, classId: ClassId): BlockToWrite | undefined {
  if (filled.block === undefined) return undefined;
  const { name, bytes, table } = filled.block;
  const payload = present(filled.block.payload ?? memory?.subarray(0, bytes), 'the bytes of a block');
  const sealed = sealAt({ name, classId, fragment: 0 }, [payload], { blockBytes: bytes, table });
  const tables = filled.fragmentTables;
  return tables && memory ? { ...sealed, parity: { memory: parityIn(memory, bytes), tables } } : sealed;
}

type BlockOptions = CallOptions & { readonly reserved: ReservedBlock; readonly waitsFor: WaitReason };

/**
 * Writes one block and releases its memory. Volumes that are still writing it then hold that memory themselves.
 *
 * New data is often read again soon. Data on local disks is then still in the page cache. For volumes in a storage
 * engine, small blocks are added to the memory cache instead.
 */
async function writeBlock(
  { context, session }: BodyWrite,
  block: BlockToWrite,
  { reserved, waitsFor, signal }: BlockOptions,
): Promise<BlockRef> {
  try {
    reserved.permit.waitFor(waitsFor);
    const { ref } = await session.writeSealed(block, { signal });
    if (ref.bytes <= minFileRangeBytes && context.blocks.waitReason(session.classId) === 'network')
      context.cache.keep(ref.name, () => Buffer.concat(block.payload));
    return ref;
  } finally {
    reserved.release();
  }
}

/** Builds the content of a record. A short list of references is stored inline, and a long list in a manifest. */
export class ContentBuilder {
  readonly #classId: number;
  readonly #maxInlineBlocks: number;
  readonly #manifest: ManifestBuilder;
  #inline: BlockRef[] | undefined = [];

  constructor({ limits }: ObjectContext, session: WriteSession, { signal }: CallOptions) {
    this.#classId = session.classId;
    this.#maxInlineBlocks = limits.maxInlineBlocks;
    this.#manifest = new ManifestBuilder(async (bytes) => (await session.write([bytes], { signal })).ref);
  }

  /** Wait for the result before you add the next block. */
  add(ref: BlockRef): Promise<void> | undefined {
    if (this.#inline !== undefined && this.#inline.push(ref) > this.#maxInlineBlocks) this.#inline = undefined;
    return this.#manifest.add(ref);
  }

  async finish(): Promise<Content> {
    const classId = this.#classId;
    if (this.#inline !== undefined) return { classId, blocks: this.#inline };
    const { root, depth } = await this.#manifest.finish();
    return { classId, blocks: [], manifest: root, manifestDepth: depth };
  }
}
