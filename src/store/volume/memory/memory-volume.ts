/**
 * The reference implementation of a volume, which simulations use too. It is a sorted map in memory that tests can
 * damage and fill up. A put is durable for as long as this object exists.
 */
import { assert, present } from '../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { concatBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { addressKey, type BlockAddress } from '../../../contracts/storage/block-address.ts';
import { partitionOf } from '../../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { DeleteGate, type DeleteToken } from '../delete-gate.ts';
import type { StoredRange } from '../stored-form.ts';
import { type SealedBlock, storedBytesOf, toStoredForm } from '../stored-form.ts';
import type { BlockStat, DeleteOptions, ListQuery, PutOptions, StatOptions, Volume, VolumeUsage } from '../volume.ts';

export type MemoryVolumeOptions = { readonly id: VolumeId; readonly clock: Clock; readonly capacityBytes?: number };

type Held = { readonly address: BlockAddress; readonly stored: Uint8Array; readonly writtenAtMs: number };

const defaultCapacityBytes = 2 ** 40;

export class MemoryVolume implements Volume {
  readonly id: VolumeId;
  readonly #clock: Clock;
  readonly #held = new Map<string, Held>();
  readonly #deleteGate = new DeleteGate();
  /** The sorted keys. A change resets this to undefined, and the next listing sorts them again. */
  #keys: readonly string[] | undefined;
  #liveBytes = 0;
  #position = 0;
  #capacityBytes: number;
  #failure: CopysetError | undefined;

  constructor(options: MemoryVolumeOptions) {
    this.id = options.id;
    this.#clock = options.clock;
    this.#capacityBytes = options.capacityBytes ?? defaultCapacityBytes;
  }

  get blocks(): number {
    return this.#held.size;
  }

  get position(): number {
    return this.#position;
  }

  async put(block: SealedBlock, options: PutOptions = {}): Promise<'stored' | 'present'> {
    this.#admit(options);
    this.#deleteGate.recordPut(block.address);
    const key = addressKey(block.address);
    const before = this.#held.get(key);
    if (before !== undefined && options.replace !== true) return 'present';
    const growth = storedBytesOf(block.payloadBytes) - (before?.stored.byteLength ?? 0);
    if (growth > this.#freeBytes()) throw new CopysetError('disk.full', `volume ${this.id} is full`);
    const stored = concatBytes(...toStoredForm(block, this.id));
    this.#set(key, { address: block.address, stored, writtenAtMs: this.#clock.wallMs() });
    return 'stored';
  }

  async read(address: BlockAddress, range?: StoredRange, options: CallOptions = {}): Promise<Uint8Array> {
    this.#admit(options);
    assert(range === undefined || (0 <= range.from && range.from <= range.to), 'a range from its start to its end');
    const held = this.#held.get(addressKey(address));
    if (held === undefined)
      throw new CopysetError('block.missing', `block ${address.name} is not on volume ${this.id}`);
    return held.stored.slice(range?.from, range?.to);
  }

  async stat(address: BlockAddress, options: StatOptions = {}): Promise<BlockStat | undefined> {
    this.#admit(options);
    if (options.keep === true) this.#deleteGate.recordPut(address);
    const held = this.#held.get(addressKey(address));
    return held === undefined ? undefined : statOf(held);
  }

  async deleteToken(options: CallOptions = {}): Promise<DeleteToken> {
    this.#admit(options);
    return this.#deleteGate.issueToken();
  }

  async delete(address: BlockAddress, options: DeleteOptions): Promise<boolean> {
    this.#admit(options);
    if (!this.#deleteGate.allowsDelete(address, options.token)) return false;
    return this.#set(addressKey(address), undefined) !== undefined;
  }

  async list(query: ListQuery, options: CallOptions = {}): Promise<readonly BlockStat[]> {
    this.#admit(options);
    const found: BlockStat[] = [];
    const after = query.after === undefined ? '' : addressKey(query.after);
    this.#keys ??= [...this.#held.keys()].sort();
    for (const key of this.#keys.slice(firstAfter(this.#keys, after))) {
      if (found.length >= query.limit) break;
      const held = present(this.#held.get(key), 'a listed block');
      const wanted = query.partition === undefined || partitionOf(held.address.name) === query.partition;
      if (wanted) found.push(statOf(held));
    }
    return found;
  }

  async usage(options: CallOptions = {}): Promise<VolumeUsage> {
    this.#admit(options);
    const freeBytes = Math.max(0, this.#freeBytes());
    return { blocks: this.#held.size, liveBytes: this.#liveBytes, usedBytes: this.#liveBytes, freeBytes };
  }

  async check(options: CallOptions = {}): Promise<void> {
    this.#admit(options);
  }

  async close(): Promise<void> {
    this.#failure = new CopysetError('closed', `volume ${this.id} is closed`);
  }

  /** Makes all later calls reject with `failure`. Pass undefined to make them work again. */
  fail(failure: CopysetError | undefined): void {
    this.#failure = failure;
  }

  /** Changes the capacity. The new capacity may be less than the amount that is already stored. */
  setCapacity(bytes: number): void {
    this.#capacityBytes = bytes;
  }

  /** Replaces a stored block by the result of `damage`, which gets a copy of it. */
  corrupt(address: BlockAddress, damage: (stored: Uint8Array) => Uint8Array): void {
    const key = addressKey(address);
    const held = present(this.#held.get(key), `block ${address.name} on volume ${this.id}`);
    this.#set(key, { ...held, stored: damage(held.stored.slice()) });
  }

  #admit({ signal }: CallOptions): void {
    throwIfAborted(signal);
    if (this.#failure !== undefined) throw this.#failure;
  }

  #freeBytes(): number {
    return this.#capacityBytes - this.#liveBytes;
  }

  /** Sets or deletes an entry, and returns the previous entry. */
  #set(key: string, held: Held | undefined): Held | undefined {
    const before = this.#held.get(key);
    this.#position += 1;
    this.#liveBytes += (held?.stored.byteLength ?? 0) - (before?.stored.byteLength ?? 0);
    if (held === undefined) this.#held.delete(key);
    else this.#held.set(key, held);
    if ((held === undefined) !== (before === undefined)) this.#keys = undefined;
    return before;
  }
}

function statOf({ address, stored, writtenAtMs }: Held): BlockStat {
  return { address, storedBytes: stored.byteLength, writtenAtMs };
}

/** The first index whose key is greater than `after`. */
function firstAfter(keys: readonly string[], after: string): number {
  let [low, high] = [0, keys.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((keys[middle] as string) <= after) low = middle + 1;
    else high = middle;
  }
  return low;
}
