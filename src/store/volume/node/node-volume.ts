/**
 * A volume that is open on another node, its owner. Implements volume.ts by calling the owner's volume-handlers.ts.
 * Nothing is cached and no two calls are joined: the owner's delete gate must see every put, or a delete could remove a
 * block that a writer relies on.
 */
import { assert } from '../../../base/assert.ts';
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { InFlight } from '../../../base/async/promises.ts';
import { type Clock, deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { type Log, silentLog } from '../../../base/observe/log.ts';
import { addressKey, type BlockAddress } from '../../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { RpcCallOptions, RpcConnection } from '../../rpc/rpc.ts';
import type { DeleteToken } from '../delete-gate.ts';
import type { DirectReader } from '../direct-reader.ts';
import { type SealedBlock, type StoredRange, storedHeaderBytes, toStoredForm } from '../stored-form.ts';
import type {
  BlockStat,
  DamageFinding,
  DeleteOptions,
  ListQuery,
  PutOptions,
  StatOptions,
  Volume,
  VolumeUsage,
} from '../volume.ts';
import { DirectReads } from './direct-reads.ts';
import {
  checkOperation,
  damageOperation,
  decodeStat,
  deleteOperation,
  encodeRead,
  hasOperation,
  listOperation,
  locateOperation,
  maxListedPerCall,
  putOperation,
  putResults,
  readOperation,
  replaceOperation,
  statOperation,
  tokenOperation,
  usageOperation,
} from './operations.ts';

export type NodeVolumeOptions = {
  /** Whether the owner keeps the blocks in a storage engine. */
  readonly isInEngine?: boolean;
  /** The value of `blocks` until the first `check` or `usage` has succeeded. The default is 0. */
  readonly blocks?: number;
  /**
   * Reads blocks from the storage engine instead of through the owner, as long as that works. Closing the volume closes
   * the reader.
   */
  readonly direct?: DirectReader | undefined;
  readonly clock?: Clock;
  readonly log?: Log;
};

/**
 * Calls reject with the owner's error, with `volume.gone` if the owner does not have the volume open, or with an error
 * of rpc.ts, such as `node.unreachable`. Closing the result closes neither the connection nor the owner's volume.
 */
export function nodeVolume(id: VolumeId, connection: RpcConnection, options: NodeVolumeOptions = {}): Volume {
  return new NodeVolume(id, connection, options);
}

const reportTimeoutMs = 5_000;

class NodeVolume implements Volume {
  readonly id: VolumeId;
  readonly isInEngine: boolean | undefined;
  readonly #connection: RpcConnection;
  readonly #clock: Clock;
  readonly #inFlight = new InFlight();
  readonly #direct: DirectReads | undefined;
  #blocks: number;
  #closing: Promise<void> | undefined;

  constructor(id: VolumeId, connection: RpcConnection, options: NodeVolumeOptions) {
    const { isInEngine, blocks = 0, direct: reader, clock = systemClock, log = silentLog } = options;
    this.id = id;
    this.isInEngine = isInEngine;
    this.#connection = connection;
    this.#clock = clock;
    this.#direct = reader && new DirectReads({ id, reader, clock, log });
    this.#blocks = blocks;
  }

  get blocks(): number {
    return this.#blocks;
  }

  put(block: SealedBlock, options: PutOptions = {}): Promise<'stored' | 'present'> {
    return this.#run(options, async (call) => {
      const operation = options.replace === true ? replaceOperation : putOperation;
      const stored = toStoredForm(block, this.id);
      const response = await this.#connection.call(operation, stored, { ...call, isBlockTransfer: true });
      // One byte cannot have come over a plain connection, where it could have been forged.
      const result = response.byteLength === 1 ? putResults[response[0] as number] : undefined;
      if (result === undefined) throw new CopysetError('node.failed', `volume ${this.id}: an invalid answer to a put`);
      return result;
    });
  }

  read(address: BlockAddress, range?: StoredRange, options: CallOptions = {}): Promise<Uint8Array> {
    assert(range === undefined || (0 <= range.from && range.from <= range.to), 'a range from its start to its end');
    return this.#run(options, async (call) => {
      const direct = this.#direct?.isUsable() === true ? await this.#readDirectly(address, range, call) : undefined;
      if (direct !== undefined) return direct;
      const request = [encodeRead({ volume: this.id, address, range })];
      const chunksFrom = Math.max(0, storedHeaderBytes - (range?.from ?? 0));
      return await this.#connection.call(readOperation, request, { ...call, isBlockTransfer: true, chunksFrom });
    });
  }

  /** A report that gets lost is not repeated, because the repair of the block finds the damage again. */
  reportDamage(address: BlockAddress, { isWrong = false }: DamageFinding = {}): void {
    const request = { volume: this.id, address: addressKey(address), isWrong };
    const send = async () => {
      using limit = deadline(this.#clock, reportTimeoutMs, 'the report of a damaged copy');
      await this.#run(limit, (call) => damageOperation.call(this.#connection, request, call));
    };
    send().catch(throwIfBug);
  }

  stat(address: BlockAddress, options: StatOptions = {}): Promise<BlockStat | undefined> {
    return this.#run(options, async (call) => {
      const request = { volume: this.id, address: addressKey(address), keep: options.keep === true };
      const stat = await statOperation.call(this.#connection, request, call);
      return stat && decodeStat(stat);
    });
  }

  hasCopies(addresses: readonly BlockAddress[], options: CallOptions): Promise<readonly boolean[]> {
    const request = { volume: this.id, addresses: addresses.map(addressKey) };
    return this.#run(options, (call) => hasOperation.call(this.#connection, request, call));
  }

  deleteToken(options: CallOptions = {}): Promise<DeleteToken> {
    return this.#run(options, (call) => tokenOperation.call(this.#connection, { volume: this.id }, call));
  }

  delete(address: BlockAddress, options: DeleteOptions): Promise<boolean> {
    const request = { volume: this.id, address: addressKey(address), token: options.token };
    return this.#run(options, (call) => deleteOperation.call(this.#connection, request, call));
  }

  list(query: ListQuery, options: CallOptions = {}): Promise<readonly BlockStat[]> {
    return this.#run(options, async (call) => {
      const found: BlockStat[] = [];
      for (;;) {
        const last = found.at(-1)?.address ?? query.after;
        const limit = Math.max(0, Math.min(query.limit - found.length, maxListedPerCall));
        const request = { volume: this.id, after: last && addressKey(last), partition: query.partition, limit };
        const page = await listOperation.call(this.#connection, request, call);
        found.push(...page.map(decodeStat));
        if (page.length < limit || found.length >= query.limit) return found;
      }
    });
  }

  usage(options: CallOptions = {}): Promise<VolumeUsage> {
    return this.#run(options, async (call) => {
      const usage = await usageOperation.call(this.#connection, { volume: this.id }, call);
      this.#blocks = usage.blocks;
      return usage;
    });
  }

  check(options: CallOptions = {}): Promise<void> {
    return this.#run(options, async (call) => {
      this.#blocks = (await checkOperation.call(this.#connection, { volume: this.id }, call)).blocks;
    });
  }

  close({ signal }: CallOptions = {}): Promise<void> {
    this.#closing ??= this.#inFlight.settled().then(() => this.#direct?.close());
    return raceAbort(this.#closing, signal);
  }

  /** Locations are not cached. A pack still contains a copy that was deleted, or replaced because it is damaged. */
  async #readDirectly(address: BlockAddress, range: StoredRange | undefined, call: RpcCallOptions) {
    const request = { volume: this.id, address: addressKey(address), range };
    const location = await locateOperation.call(this.#connection, request, call);
    return location && (await this.#direct?.read(location, call));
  }

  async #run<T>({ signal }: CallOptions, work: (call: RpcCallOptions) => Promise<T>): Promise<T> {
    if (this.#closing !== undefined) throw new CopysetError('closed', `volume ${this.id} is closed`);
    try {
      return await this.#inFlight.track(work({ signal, queue: this.id }));
    } catch (error) {
      // Callers rethrow errors that are not ours as bugs, and the answer of another node must not cause that.
      if (error instanceof CopysetError) throw error;
      throw new CopysetError('node.failed', `volume ${this.id}: its node sent an invalid answer`, { cause: error });
    }
  }
}
