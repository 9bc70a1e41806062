/** Makes blocks of another site durable in this one. Links, carriers, undo and repair all store their blocks here. */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { eachBounded } from '../../../base/async/promises.ts';
import type { Semaphore } from '../../../base/async/semaphore.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { BlockName } from '../../../contracts/storage/block-name.ts';
import type { Content } from '../../../store/catalog/records/version.ts';
import { decodeNode, type ManifestNode, walkContent } from '../../../store/object/content/manifest.ts';
import type { WriteSession } from '../../../store/object/content/write-session.ts';
import type { ObjectContext } from '../../../store/object/context.ts';
import { type ArrivedBlock, maxManifestBytes } from './download.ts';

/** `bytes` is undefined for a manifest block. */
export type Block = { readonly name: BlockName; readonly bytes?: number | undefined };

export type StoreOptions = CallOptions & {
  /** Gets a block that this site lacks, and verifies it against its name. */
  readonly fetch: (block: Block) => Promise<ArrivedBlock>;
  /** Limits the bytes of the blocks that are read in this site. Without it, the caller must limit them. */
  readonly memory?: Semaphore | undefined;
  /** The write fails with `disk.full` rather than take the space that is kept for clients. */
  readonly isBackground?: boolean;
  /** The volumes have just said that they lack the block, so it is read only if the source has lost it. */
  readonly isAbsent?: boolean;
  /** This site has verified the block recently. It is not read again if a write quorum still has it. */
  readonly isVerified?: boolean;
};

const blocksAtOnce = 64;

/**
 * Adds the block to the session, and resolves when a write quorum has it. An intact copy in this site is used if there
 * is one. If `fetch` rejects with `block.unavailable`, then `isUnavailableInSource` recognizes the error.
 */
export async function storeBlock(session: WriteSession, block: Block, options: StoreOptions): Promise<void> {
  const { fetch, signal, isBackground = false, isAbsent } = options;
  // Blocks arrive one by one, so later each would need its own call of the catalog.
  await session.protect(block.name, { signal });
  if (isAbsent !== true && (await adopt(session, block, options))) return;
  using arrived = await fetch(block).catch(async (error: unknown) => {
    // The hint misses copies on volumes that were not asked, and these may be the last ones.
    const isLostInSource = isCopysetError(error, 'block.unavailable', 'block.damaged');
    return isAbsent === true && isLostInSource && (await adopt(session, block, options))
      ? undefined
      : blameSource(error);
  });
  if (arrived === undefined) return;
  await session.writeSealed(arrived.seal(session.classId), { signal, isBackground });
}

/** Stores all blocks of the content, including those of its manifest. */
export async function storeContent(
  context: ObjectContext,
  session: WriteSession,
  content: Content,
  options: StoreOptions,
): Promise<void> {
  const call = { signal: options.signal };
  const readNode = ({ name }: Block) => storeManifest(context, session, name, options);
  const blocks = walkContent(context, content, { ...call, readNode, skipsRepeats: true });
  const bounds = { atOnce: blocksAtOnce, maxBytes: blocksAtOnce, bytesOf: () => 1 };
  await eachBounded(blocks, bounds, ({ ref }) => storeBlock(session, ref, options), call);
}

/** Stores a block of a manifest, and returns its node. */
export async function storeManifest(
  { blocks }: ObjectContext,
  session: WriteSession,
  name: BlockName,
  options: StoreOptions,
): Promise<ManifestNode> {
  await storeBlock(session, { name }, { ...options, isVerified: false });
  return decodeNode(await blocks.read({ name, classId: session.classId }, { signal: options.signal }));
}

/** Whether the source cannot read a block. This site's own volumes can fail with the same code. */
export function isUnavailableInSource(error: unknown): error is CopysetError {
  return isCopysetError(error, 'block.unavailable') && error.details.isInSource === true;
}

function blameSource(cause: unknown): never {
  if (!isCopysetError(cause, 'block.unavailable')) throw cause;
  throw new CopysetError('block.unavailable', cause.message, { cause, details: { isInSource: true } });
}

/** Resolves with false if this site has no intact copy. */
async function adopt(session: WriteSession, { name, bytes }: Block, options: StoreOptions): Promise<boolean> {
  const { memory, signal, isVerified } = options;
  const ref = { name, bytes: bytes ?? 0 };
  if (isVerified === true && (await session.tryKeepVerified(ref, { signal }))) return true;
  using _ = await memory?.acquire(Math.min(memory.capacity, bytes ?? maxManifestBytes), { signal });
  try {
    await session.adopt(ref, { signal });
    return true;
  } catch (error) {
    throwIfAborted(signal);
    if (isCopysetError(error, 'block.unavailable', 'timeout')) return false;
    throw error;
  }
}
