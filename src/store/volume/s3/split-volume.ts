/**
 * A volume at an S3 endpoint that splits blocks by size. Small blocks are combined into packs, because every request
 * has a high latency. Each large block is stored as its own object. Implements volume.ts.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import type { CopysetError } from '../../../base/errors.ts';
import { type BlockAddress, compareAddresses } from '../../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { DeleteToken } from '../delete-gate.ts';
import type { EngineLocation } from '../direct-reader.ts';
import type { VolumeIdentity } from '../identity.ts';
import type { PackedVolume } from '../packs/packed-volume.ts';
import type { StoredRange } from '../stored-form.ts';
import { type SealedBlock, storedBytesOf } from '../stored-form.ts';
import type {
  BlockStat,
  DeleteOptions,
  ListQuery,
  PutOptions,
  StatOptions,
  Volume,
  VolumeContents,
  VolumeUsage,
} from '../volume.ts';
import type { ObjectVolume } from './object-volume.ts';
import type { TargetCapabilities } from './probe.ts';

export type SplitVolumeDependencies = {
  readonly packs: PackedVolume;
  readonly objects: ObjectVolume;
  /** Blocks whose stored size is below this limit go into packs. */
  readonly packedBelowBytes: number;
};

export class SplitVolume implements Volume {
  readonly isInEngine = true;
  readonly #packs: PackedVolume;
  readonly #objects: ObjectVolume;
  readonly #packedBelowBytes: number;

  constructor({ packs, objects, packedBelowBytes }: SplitVolumeDependencies) {
    this.#packs = packs;
    this.#objects = objects;
    this.#packedBelowBytes = packedBelowBytes;
  }

  get id(): VolumeId {
    return this.#objects.id;
  }

  get identity(): VolumeIdentity {
    return this.#objects.identity;
  }

  get target(): TargetCapabilities {
    return this.#objects.target;
  }

  get blocks(): number {
    return this.#packs.blocks + this.#objects.blocks;
  }

  get contents(): VolumeContents {
    return this.#packs.contents;
  }

  compactionFailure(): CopysetError | undefined {
    return this.#packs.compactionFailure?.();
  }

  /** Changes the maximum size. The new size may be less than the amount that is already stored. */
  setCapacity(bytes: number): void {
    this.#objects.setCapacity(bytes);
  }

  put(block: SealedBlock, options: PutOptions = {}): Promise<'stored' | 'present'> {
    const isSmall = storedBytesOf(block.payloadBytes) < this.#packedBelowBytes;
    return (isSmall ? this.#packs : this.#objects).put(block, options);
  }

  read(address: BlockAddress, range?: StoredRange, options: CallOptions = {}): Promise<Uint8Array> {
    return this.#partWith(address).read(address, range, options);
  }

  locate(address: BlockAddress, range?: StoredRange, options: CallOptions = {}): Promise<EngineLocation | undefined> {
    return this.#partWith(address).locate(address, range, options);
  }

  stat(address: BlockAddress, options: StatOptions = {}): Promise<BlockStat | undefined> {
    return this.#partWith(address).stat(address, options);
  }

  deleteToken(options: CallOptions = {}): Promise<DeleteToken> {
    return this.#packs.deleteToken(options); // The packs and the objects use the same delete gate.
  }

  /** Tries both the packs and the objects, because a put of the block may still be in flight to either of them. */
  async delete(address: BlockAddress, options: DeleteOptions): Promise<boolean> {
    return (await this.#packs.delete(address, options)) || (await this.#objects.delete(address, options));
  }

  async list(query: ListQuery, options: CallOptions = {}): Promise<readonly BlockStat[]> {
    const [small, large] = await Promise.all([this.#packs.list(query, options), this.#objects.list(query, options)]);
    const sorted = [...small, ...large].sort((left, right) => compareAddresses(left.address, right.address));
    return sorted.slice(0, Math.max(0, query.limit));
  }

  async usage(options: CallOptions = {}): Promise<VolumeUsage> {
    const [small, large] = await Promise.all([this.#packs.usage(options), this.#objects.usage(options)]);
    return {
      blocks: small.blocks + large.blocks,
      liveBytes: small.liveBytes + large.liveBytes,
      usedBytes: small.usedBytes + large.usedBytes,
      indexBytes: small.indexBytes,
      reclaimableBytes: small.reclaimableBytes,
      freeBytes: small.freeBytes, // Both parts report the same free space.
    };
  }

  check(options: CallOptions = {}): Promise<void> {
    return this.#objects.check(options);
  }

  async close(options: CallOptions = {}): Promise<void> {
    await this.#packs.close(options);
    await this.#objects.close(options);
  }

  #partWith(address: BlockAddress): PackedVolume | ObjectVolume {
    return this.#packs.has(address) ? this.#packs : this.#objects;
  }
}
