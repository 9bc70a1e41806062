/**
 * The block store. It finds each block's copyset in the layout, and writes and reads the copies. The fragments of a
 * coded class are written and read in coded/.
 */

import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { deadline } from '../../base/clock.ts';
import { isCopysetError, throwIfBug } from '../../base/errors.ts';
import { giveAtEnd } from '../../base/memory/block-memory.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { type BlockName, partitionOf } from '../../contracts/storage/block-name.ts';
import type { ByteRange } from '../../contracts/storage/byte-range.ts';
import { isCodedClass } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { BlockRef } from '../catalog/codec.ts';
import { type ClassLayout, type Copyset, copysetOf, copysetOfPartition, holdersOf } from '../layout/layout.ts';
import type { DeleteToken } from '../volume/delete-gate.ts';
import { chunkBytes, type SealedBlock, sealBlock, sealNamed } from '../volume/stored-form.ts';
import type { PutOptions } from '../volume/volume.ts';
import { findAbsent } from './absent-blocks.ts';
import type {
  BlockLocation,
  BlockPlace,
  BlockStore,
  BlockToWrite,
  ConfirmOptions,
  DeleteTokens,
  FileRangeOptions,
  FoundBlock,
  GuardOptions,
  KeepOptions,
  LoadOptions,
  WrittenBlock,
} from './block-store.ts';
import { describeCopy, type ReadContext } from './cached-copies.ts';
import { codeOf, cutAtFragments, parityBytes } from './coded/fragments.ts';
import {
  hasDistantParts,
  loadCoded,
  needsNoDecoding,
  placeInFragment,
  readByName,
  readCoded,
} from './coded/read-coded.ts';
import { slowSlots } from './coded/slot-health.ts';
import { writeCoded } from './coded/write-coded.ts';
import { type WantedSlot, wanted } from './core/wanted.ts';
import { isQuorum, startWriteSet } from './core/write-set.ts';
import type { Layouts } from './layouts.ts';
import type { FilePiece, FragmentsPiece } from './piece.ts';
import { leftInPageCache, type ReadRequest, readCopies } from './read-copies.ts';
import { readOrSalvage } from './salvage.ts';
import { type TolerantOptions, tryVolume } from './volume-registry.ts';
import { type WriteContext, writeCopies } from './write-copies.ts';

export type ReplicatedBlocksOptions = {
  readonly layouts: Layouts;
  readonly write: WriteContext;
  readonly read: ReadContext;
  /** The hash that names new blocks. */
};

type ReadOptions = CallOptions &
  Pick<ReadRequest, 'range' | 'prefersPageCache' | 'byName' | 'isOnce'> & { readonly mayBeGone?: boolean };

/**
 * After the first time, reading and writing a block with a quorum is faster than waiting for a slow volume. A quorum
 * gets longer, because a write would wait for it too.
 */
const keepTimeoutMs = { ofAll: 250, ofQuorum: 2_000 };

export class ReplicatedBlocks implements BlockStore {
  readonly #layouts: Layouts;
  readonly #write: WriteContext;
  readonly #read: ReadContext;
  readonly #volumes = new WeakMap<ClassLayout, readonly VolumeId[]>();
  /** The answers of `canWrite` by quorum. They hold while the same volumes are away. */
  readonly #writable = new WeakMap<ClassLayout, { readonly away: string; readonly byQuorum: Map<number, boolean> }>();

  constructor(options: ReplicatedBlocksOptions) {
    this.#layouts = options.layouts;
    this.#write = options.write;
    this.#read = options.read;
  }

  seal(pieces: readonly Uint8Array[], classId: number): SealedBlock {
    return sealBlock(pieces, classId);
  }

  /** Checks only one copyset of the class, because this method is called for every request. */
  waitReason(classId: number): 'disks' | 'network' {
    const layout = this.#layouts.known(classId);
    const copyset = layout === undefined ? [] : copysetOfPartition(layout, 0);
    return copyset.some((id) => this.#read.registry.volume(id)?.isInEngine) ? 'network' : 'disks';
  }

  volumeCount(classId: number): number {
    const layout = this.#layouts.known(classId);
    return layout === undefined ? 1 : Math.max(1, this.#volumesOf(layout).length);
  }

  #volumesOf(layout: ClassLayout): readonly VolumeId[] {
    const volumes = this.#volumes.get(layout) ?? [...new Set(layout.copysets.flat())];
    this.#volumes.set(layout, volumes);
    return volumes;
  }

  async canWrite(classId: number, { quorum, signal }: CallOptions & { readonly quorum: number }): Promise<boolean> {
    const { registry } = this.#write;
    const layout = await this.#layouts.find(classId, { signal });
    if (layout === undefined) return false;
    const isWorking = (id: VolumeId) => registry.isAvailable(id);
    const describe = (id: VolumeId) => (isWorking(id) ? '' : `${id} ${registry.hasFailed(id)},`);
    const away = this.#volumesOf(layout).map(describe).join('');
    const known = this.#writable.get(layout);
    const byQuorum = known?.away === away ? known.byQuorum : new Map<number, boolean>();
    this.#writable.set(layout, { away, byQuorum });
    const hasQuorum = (copyset: Copyset) => this.#isQuorum(layout, copyset, quorum, copyset.filter(isWorking));
    return byQuorum.getOrInsertComputed(quorum, () => layout.copysets.every(hasQuorum));
  }

  async write(block: BlockToWrite, options: PutOptions & { readonly quorum: number }): Promise<WrittenBlock> {
    const { name, classId } = block.address;
    const layout = this.#layouts.known(classId) ?? (await this.#layouts.refresh(classId, options));
    if (isCodedClass(classId))
      return writeCoded({ write: this.#write, coding: this.#read.coding }, layout, block, options);
    const copyset = copysetOf(layout, name);
    const written = await writeCopies(this.#write, block, {
      ...options,
      targets: copyset,
      // The bucket's number of replicas may have been raised above that of this class in the meantime.
      quorum: Math.min(options.quorum, layout.copies),
    });
    return { ...written, ref: { name, bytes: block.payloadBytes }, classId, copyset };
  }

  storedRanges(block: BlockLocation, range: ByteRange): readonly ByteRange[] {
    const layout = isCodedClass(block.classId) ? this.#layouts.known(block.classId) : undefined;
    if (layout === undefined) return [range];
    const code = codeOf(block.classId);
    const bytes = parityBytes(code, range.of);
    if (bytes < chunkBytes) return [range];
    if (hasDistantParts(code, range)) return cutAtFragments(code, range);
    if (!needsNoDecoding(this.#read, layout, block)) return [range];
    // Only the read of a whole block may always be hedged.
    const slow = slowSlots(this.#read, wanted(layout, block.name), { bytes });
    return slow.some(({ address }) => address.fragment <= code.data) ? [range] : cutAtFragments(code, range);
  }

  read(block: BlockLocation, options: Omit<ReadOptions, 'prefersPageCache'> = {}): Promise<Uint8Array> {
    return this.#readAnyCopy(block, options);
  }

  async readOrFileRange(
    block: BlockLocation,
    range: ByteRange,
    { signal, sendsFiles, mayHoldMemory = false }: LoadOptions = {},
  ): Promise<Uint8Array | FilePiece | FragmentsPiece> {
    const read = isCodedClass(block.classId)
      ? await loadCoded({ layouts: this.#layouts, read: this.#read }, block, { signal, range, mayHoldMemory })
      : await this.#readAnyCopy(block, { signal, range, prefersPageCache: true });
    if (read !== leftInPageCache) return read;
    // There is no file range if the pages were evicted at once, or if the layout does not list the volume.
    return this.fileRange(block, range, { sendsFiles }) ?? (await this.#readAnyCopy(block, { signal, range }));
  }

  async #readAnyCopy(block: BlockLocation, options: ReadOptions): Promise<Uint8Array> {
    if (isCodedClass(block.classId))
      return readCoded({ layouts: this.#layouts, read: this.#contextFor(options) }, block, options);
    const before = this.#layouts.known(block.classId) ?? (await this.#layouts.refresh(block.classId, options));
    try {
      return await this.#readBy(before, block, options);
    } catch (error) {
      if (!isCopysetError(error, 'block.unavailable')) throw error;
      const after = await this.#layouts.refresh(block.classId, options);
      return this.#readBy(after, block, { ...options, fromAny: true });
    }
  }

  /**
   * With `fromAny`, volumes outside the layout are tried too: a retired or lost volume may have the last readable copy.
   * If no copy is intact, the chunks of the damaged ones are joined.
   */
  #readBy(
    layout: ClassLayout,
    block: BlockLocation,
    {
      signal,
      range,
      prefersPageCache,
      byName = false,
      isOnce,
      mayBeGone = false,
      fromAny = false,
    }: ReadOptions & { readonly fromAny?: boolean },
  ): Promise<Uint8Array> {
    const placed = holdersOf(layout, block.name);
    const owedOn = layout.moving.has(partitionOf(block.name)) ? [] : placed;
    const lastResort = fromAny ? this.#read.registry.others(placed) : [];
    const holders = [...placed, ...lastResort];
    const wishes = { range, prefersPageCache, byName, isOnce };
    const request = { ...wishes, signal, blockBytes: block.bytes, holders, lastResort, owedOn };
    return (fromAny ? readOrSalvage : readCopies)(this.#contextFor({ mayBeGone }), addressOf(block), request);
  }

  #contextFor({ mayBeGone }: ReadOptions): ReadContext {
    if (mayBeGone !== true) return this.#read;
    const onBadCopy: ReadContext['onBadCopy'] = (id, address, error) => {
      if (error.code !== 'block.missing') this.#read.onBadCopy(id, address, error);
    };
    return { ...this.#read, onBadCopy };
  }

  fileRange(block: BlockLocation, range: ByteRange, options: FileRangeOptions = {}): FilePiece | undefined {
    const layout = this.#layouts.known(block.classId);
    const place = layout && placeOf(layout, block, range);
    if (place === undefined) return undefined;
    const volumes = place.holders.flatMap((id) => this.#read.registry.volume(id) ?? []);
    return describeCopy(this.#read, volumes, place, options);
  }

  async confirm(ref: BlockRef, options: ConfirmOptions): Promise<WrittenBlock> {
    const { classId, signal } = options;
    const pieces = isCodedClass(classId)
      ? await readByName({ layouts: this.#layouts, read: this.#read }, { ...ref, classId }, { signal })
      : [await this.#readCopyByName(ref, options)];
    using _ = giveAtEnd(pieces);
    const written = await this.write(sealNamed(ref.name, pieces, classId), options);
    return { ...written, ref };
  }

  async #readCopyByName(ref: BlockRef, options: ConfirmOptions): Promise<Uint8Array> {
    const layout = await this.#layouts.current(options.classId, options);
    const holders = new Set([...holdersOf(layout, ref.name), ...(options.alsoOn ?? [])]);
    return readOrSalvage(this.#read, addressOf({ name: ref.name, classId: options.classId }), {
      signal: options.signal,
      byName: true,
      holders: [...holders],
    });
  }

  async keep(ref: BlockRef, { classId, quorum, signal }: KeepOptions): Promise<WrittenBlock | undefined> {
    const { registry, clock } = this.#write;
    const layout = await this.#layouts.current(classId, { signal });
    const copyset = copysetOf(layout, ref.name);
    // A volume that hangs would cost every block of the object the whole timeout.
    const answering = copyset.filter((id) => registry.isAvailable(id) && registry.get(id)?.isUnreliable === false);
    const isEnough = (volumes: readonly VolumeId[]) =>
      quorum === undefined ? volumes.length >= layout.copies : this.#isQuorum(layout, copyset, quorum, volumes);
    if (!isEnough(answering)) return undefined;
    const timeoutMs = quorum === undefined ? keepTimeoutMs.ofAll : keepTimeoutMs.ofQuorum;
    using limit = deadline(clock, timeoutMs, 'asking the volumes for a block', { signal });
    const call = { signal: limit.signal, keep: true };
    const places = wanted(layout, ref.name);
    const ask = async ({ volume: id, address }: WantedSlot) => {
      if (id === undefined || !answering.includes(id)) return [];
      const copy = await registry.volume(id)?.stat(address, call).catch(throwIfBug);
      return !copy || copy.isDamaged ? [] : [id];
    };
    const keeping = (await Promise.all(places.map(ask))).flat();
    throwIfAborted(signal);
    if (!isEnough(keeping)) return undefined;
    const slots = layout.coded && places.map(({ volume }) => volume);
    return { ref, classId, copyset, slots, missing: () => copyset.filter((id) => !keeping.includes(id)) };
  }

  #isQuorum(layout: ClassLayout, targets: Copyset, quorum: number, volumes: readonly VolumeId[]): boolean {
    const { registry } = this.#write;
    const coded = layout.coded && { code: codeOf(layout.classId), isOffline: (id: VolumeId) => registry.hasFailed(id) };
    const rule = { targets, coded, quorum: Math.min(quorum, layout.copies), nodeOf: registry.nodeOf };
    return isQuorum(startWriteSet({ ...rule, domainOf: (id) => registry.domainOf(id) }), volumes);
  }

  async findAbsent(names: readonly BlockName[], { classId, signal }: CallOptions & { readonly classId: number }) {
    const layout = this.#layouts.known(classId) ?? (await this.#layouts.refresh(classId, { signal }));
    return await findAbsent(this.#write, { layout, names }, { signal });
  }

  guard(classId: number, options: GuardOptions = {}): ReturnType<Layouts['guard']> {
    return this.#layouts.guard(classId, options);
  }

  isPlaced(block: BlockPlace): boolean {
    const layout = this.#layouts.known(block.classId);
    if (layout?.coded !== undefined)
      return wanted(layout, block.ref.name).every(({ volume }, index) => volume === block.slots?.[index]);
    const now = layout && copysetOf(layout, block.ref.name);
    return now === block.copyset || (now !== undefined && sameVolumes(now, block.copyset));
  }

  async deleteTokens(volumes: Iterable<VolumeId>, options: TolerantOptions = {}): Promise<DeleteTokens> {
    const { registry, clock } = this.#write;
    const tokens = new Map<VolumeId, DeleteToken>();
    const ask = async (id: VolumeId) => {
      const token = await tryVolume(clock, id, options, async (call) => registry.volume(id)?.deleteToken(call));
      if (token !== undefined) tokens.set(id, token);
    };
    await Promise.all([...volumes].filter((id) => registry.isAvailable(id)).map(ask));
    return tokens;
  }

  /** Failures are ignored, because a later garbage collection finds the remaining copies again. */
  async purge({ stored }: FoundBlock, tokens: DeleteTokens, options: TolerantOptions = {}): Promise<boolean> {
    const { registry, clock } = this.#write;
    await Promise.all(
      stored.map(async ({ volume: id, address }) => {
        const [volume, token] = [registry.volume(id), tokens.get(id)];
        if (volume !== undefined && token !== undefined)
          await tryVolume(clock, id, options, (call) => volume.delete(address, { ...call, token }));
      }),
    );
    return true;
  }
}

function addressOf(block: BlockLocation): BlockAddress {
  return { name: block.name, classId: block.classId, fragment: 0 };
}

/** Says where a range is stored in one piece. Returns undefined if it spans several fragments. */
function placeOf(layout: ClassLayout, block: BlockLocation, range: ByteRange) {
  if (isCodedClass(block.classId)) return placeInFragment(layout, block, range);
  return { address: addressOf(block), holders: holdersOf(layout, block.name), range };
}

function sameVolumes(left: Copyset, right: Copyset): boolean {
  return left.length === right.length && left.every((id) => right.includes(id));
}
