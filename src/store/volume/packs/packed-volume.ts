/**
 * A volume that stores many blocks in each file, called a pack (packs.ts). An index in memory has the location of every
 * block. Implements volume.ts.
 */
import { assert } from '../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { BlockMemory } from '../../../base/memory/block-memory.ts';
import {
  addressKey,
  type BlockAddress,
  decodeAddress,
  encodeAddress,
} from '../../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { AddressLanes } from '../address-lanes.ts';
import type { Capacity } from '../capacity.ts';
import { DeleteGate, type DeleteToken } from '../delete-gate.ts';
import type { EngineLocation } from '../direct-reader.ts';
import type { VolumeIdentity } from '../identity.ts';
import { EngineCalls } from '../remote-calls.ts';
import { frameHeaderBytes, type IndexRecord } from '../segment/format.ts';
import { type Ledger, LedgerLoader, type OnOpening, statOf } from '../segment/ledger.ts';
import type { StoredRange } from '../stored-form.ts';
import { type SealedBlock, storedBytesOf, toStoredForm } from '../stored-form.ts';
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
import { Merger } from './merger.ts';
import type { PackFiles } from './pack-files.ts';
import { PackWriter } from './pack-writer.ts';
import { Packs } from './packs.ts';

export type OpenPackedVolume = {
  readonly files: PackFiles;
  readonly identity: VolumeIdentity;
  /** Names the volume in messages. */
  readonly where: string;
  /** Once another process has taken over the volume, `lost` is set, and all calls reject with it. */
  readonly owner: { readonly lost: CopysetError | undefined };
  readonly capacity: Capacity;
  /** Rejects with `volume.gone` or `volume.locked` if the whole volume is missing. */
  readonly assertThere: (options: CallOptions) => Promise<void>;
  /** Rejects with `volume.locked` if another process may have become the owner without this one noticing. */
  readonly assertOwner: () => Promise<void>;
  /** Called at the end of `close`. */
  readonly release: () => Promise<void>;
  /** The delete gate to use, if other parts of the same volume must share it. */
  readonly deleteGate?: DeleteGate;
  /** Maximum number of running calls; more are rejected with `busy`. */
  readonly maxCalls: number;
  readonly clock: Clock;
  /** The memory for the blocks that `read` returns. */
  readonly memory?: BlockMemory | undefined;
  readonly onOpening?: OnOpening | undefined;
  readonly onDamage?: ((address: BlockAddress) => void) | undefined;
  readonly onProblem?: ((error: CopysetError) => void) | undefined;
};

type Dependencies = OpenPackedVolume & {
  readonly ledger: Ledger;
  readonly packs: Packs;
  readonly writer: PackWriter;
  readonly merger: Merger;
  readonly packMissing: (segment: number, options: CallOptions) => Promise<void>;
  readonly nextSequence: number;
};

const maxUnreadable = 100_000;
const unreadableForMs = 60_000;

type UnnumberedFrame = Pick<IndexRecord, 'kind' | 'storedBytes'> & { readonly address: BlockAddress };

/** Opens the volume by reading the index of every pack. The caller must already be the volume's owner. */
export async function openPackedVolume(open: OpenPackedVolume, options: CallOptions = {}): Promise<PackedVolume> {
  const { onDamage = () => undefined, onProblem = () => undefined } = open;
  const packs = new Packs(open);
  const loader = new LedgerLoader(open.clock, (records) => {
    throwIfAborted(options.signal);
    open.onOpening?.(records);
  });
  const damagedFrames = await packs.load(loader, options);
  const ledger = await loader.finish();
  for (const frame of damagedFrames) if (ledger.isNeeded(frame)) onDamage(decodeAddress(frame.address));
  const losing = new Map<number, Promise<void>>();
  /** Handles a pack whose file is gone. Its blocks count as missing from then on, so that repair restores them. */
  const packMissing = async (segment: number, call: CallOptions) => {
    await open.assertThere(call);
    await losing.getOrInsertComputed(segment, () => ledger.segmentLost(segment).finally(() => losing.delete(segment)));
  };
  const merger = new Merger({ ...open, packs, ledger, packMissing, onDamage, onProblem });
  const writer = new PackWriter(packs, ledger, () => merger.wake());
  const nextSequence = 1 + ledger.contents.summary().sequence;
  return new PackedVolume({ ...open, packs, ledger, packMissing, merger, writer, nextSequence });
}

export class PackedVolume implements Volume {
  readonly isInEngine = true;
  readonly identity: VolumeIdentity;
  readonly #deps: Dependencies;
  readonly #lanes = new AddressLanes();
  readonly #deleteGate: DeleteGate;
  readonly #calls: EngineCalls;
  /**
   * The copies that the engine could not read, and when to ask it again. They are remembered because HDFS takes many
   * seconds to report such a failure, and repair would trigger it again. They are forgotten because HDFS reports the
   * same failure while the data nodes of a file are only restarting.
   */
  readonly #unreadable = new BoundedMap<string, number>(maxUnreadable);
  #nextSequence: number;

  constructor(deps: Dependencies) {
    this.#deps = deps;
    this.identity = deps.identity;
    this.#deleteGate = deps.deleteGate ?? new DeleteGate();
    this.#calls = new EngineCalls(deps);
    this.#nextSequence = deps.nextSequence;
    deps.capacity.include(() => deps.ledger.usedBytes);
    deps.capacity.reclaimWith(deps.merger);
  }

  get id(): VolumeId {
    return this.identity.volumeId;
  }

  get blocks(): number {
    return this.#deps.ledger.blocks;
  }

  get contents(): VolumeContents {
    return this.#deps.ledger.contents;
  }

  compactionFailure(): CopysetError | undefined {
    return this.#deps.merger.failure;
  }

  /** Changes the maximum size. The new size may be less than the amount that is already stored. */
  setCapacity(bytes: number): void {
    this.#deps.capacity.setLimit(bytes);
  }

  /** Whether the volume has the block, according to the index in memory. */
  has(address: BlockAddress): boolean {
    return this.#find(address) !== undefined;
  }

  put(block: SealedBlock, options: PutOptions = {}): Promise<'stored' | 'present'> {
    const { address } = block;
    const put = async () => {
      this.#deleteGate.recordPut(address);
      if (options.replace !== true && (await this.#confirm(address)) !== undefined) return 'present';
      const storedBytes = storedBytesOf(block.payloadBytes);
      await this.#deps.capacity.write(storedBytes, () =>
        this.#append({ kind: 'put', address, storedBytes }, toStoredForm(block, this.id)),
      );
      return 'stored';
    };
    return this.#calls.run(options, () => this.#lanes.run(addressKey(address), put), block.payload);
  }

  read(address: BlockAddress, range?: StoredRange, options: CallOptions = {}): Promise<Uint8Array> {
    assert(range === undefined || (0 <= range.from && range.from <= range.to), 'a range from its start to its end');
    return this.#calls.run(options, () => this.#read(address, range, options));
  }

  locate(address: BlockAddress, range?: StoredRange, options: CallOptions = {}): Promise<EngineLocation | undefined> {
    return this.#calls.run(options, async () => {
      this.#deps.merger.recordCall();
      const record = this.#find(address);
      if (record === undefined || this.#isUnreadable(record)) return undefined;
      const inPack = rangeInPack(record, range);
      return inPack && { file: this.#deps.packs.pathOf(record.segment), range: inPack };
    });
  }

  stat(address: BlockAddress, options: StatOptions = {}): Promise<BlockStat | undefined> {
    return this.#calls.run(options, async () => {
      const record = options.keep === true ? await this.#keep(address) : this.#find(address);
      return record && statOf(record);
    });
  }

  deleteToken(options: CallOptions = {}): Promise<DeleteToken> {
    return this.#calls.run(options, async () => this.#deleteGate.issueToken());
  }

  delete(address: BlockAddress, options: DeleteOptions): Promise<boolean> {
    return this.#calls.run(options, () =>
      this.#lanes.run(addressKey(address), async () => {
        if (!this.#deleteGate.allowsDelete(address, options.token) || this.#find(address) === undefined) return false;
        await this.#append({ kind: 'tombstone', address, storedBytes: 0 }, []);
        return true;
      }),
    );
  }

  list(query: ListQuery, options: CallOptions = {}): Promise<readonly BlockStat[]> {
    return this.#calls.run(options, () => this.#deps.ledger.list(query, options));
  }

  usage(options: CallOptions = {}): Promise<VolumeUsage> {
    return this.#calls.run(options, async () => {
      const { ledger, capacity, merger } = this.#deps;
      return {
        blocks: ledger.blocks,
        liveBytes: ledger.storedBytes,
        usedBytes: ledger.usedBytes,
        indexBytes: ledger.indexBytes,
        freeBytes: await capacity.measure(options),
        reclaimableBytes: merger.reclaimableBytes,
      };
    });
  }

  check(options: CallOptions = {}): Promise<void> {
    return this.#calls.run(options, () => this.#deps.assertThere(options));
  }

  close(options: CallOptions = {}): Promise<void> {
    return this.#calls.close(options, async () => {
      const { merger, writer, release } = this.#deps;
      await merger.close();
      await writer.settled();
      await release();
    });
  }

  #find(address: BlockAddress): IndexRecord | undefined {
    return this.#deps.ledger.find(encodeAddress(address));
  }

  #isUnreadable(record: IndexRecord): boolean {
    const untilMs = this.#unreadable.get(placeOf(record));
    return untilMs !== undefined && this.#deps.clock.monotonicMs() < untilMs;
  }

  #keep(address: BlockAddress): Promise<IndexRecord | undefined> {
    return this.#lanes.run(addressKey(address), () => {
      this.#deleteGate.recordPut(address);
      return this.#confirm(address);
    });
  }

  /**
   * Finds a copy that a writer may rely on. A later owner could delete it, because its delete gate has not seen the
   * writer.
   */
  async #confirm(address: BlockAddress): Promise<IndexRecord | undefined> {
    if (this.#find(address) === undefined) return undefined;
    await this.#deps.assertOwner();
    return this.#find(address);
  }

  async #append(frame: UnnumberedFrame, stored: readonly Uint8Array[]): Promise<void> {
    const { writer, merger, clock, ledger } = this.#deps;
    merger.recordCall();
    const times = { sequence: this.#nextSequence++, writtenAtMs: Math.floor(clock.wallMs()) };
    try {
      const write = writer.append({ ...frame, address: encodeAddress(frame.address), ...times }, stored);
      await ledger.contents.during(times.sequence, write);
    } catch (error) {
      if (isCopysetError(error, 'not_found')) await this.#deps.assertThere({});
      throw error;
    }
  }

  /** Reads a block. If a merge deletes the pack during the read, the read is retried at the block's new location. */
  async #read(address: BlockAddress, range: StoredRange | undefined, options: CallOptions): Promise<Uint8Array> {
    this.#deps.merger.recordCall();
    for (let record = this.#find(address); record !== undefined;) {
      const inPack = rangeInPack(record, range);
      if (inPack === undefined) return emptyBytes.slice();
      if (this.#isUnreadable(record)) throw damaged(address);
      try {
        return await this.#deps.packs.read(record.segment, inPack, { ...options, memory: this.#deps.memory });
      } catch (error) {
        const now = this.#find(address);
        const hasMoved = now?.segment !== record.segment || now.position !== record.position;
        if (!hasMoved && isCopysetError(error, 'not_found')) await this.#deps.packMissing(record.segment, options);
        else if (!hasMoved) {
          if (!isCopysetError(error, 'disk.io')) throw error;
          this.#unreadable.set(placeOf(record), this.#deps.clock.monotonicMs() + unreadableForMs);
          throw damaged(address, error);
        }
        record = this.#find(address);
      }
    }
    throw new CopysetError('block.missing', `block ${address.name} is not on ${this.#deps.where}`);
  }
}

/** Reports an unreadable copy as damaged, so that repair writes the block again into another pack. */
function damaged({ name }: BlockAddress, cause?: CopysetError): CopysetError {
  return new CopysetError('block.damaged', `the storage engine has no readable copy of block ${name}`, { cause });
}

/** The position of a range of the block within its pack. Returns undefined if the range is empty. */
function rangeInPack({ position, storedBytes }: IndexRecord, range: StoredRange | undefined): StoredRange | undefined {
  const start = position + frameHeaderBytes;
  const [from, to] = [range?.from ?? 0, Math.min(range?.to ?? storedBytes, storedBytes)];
  return from < to ? { from: start + from, to: start + to } : undefined;
}

function placeOf({ segment, position }: IndexRecord): string {
  return `${segment}:${position}`;
}
