/**
 * A cache tier in Redis or Memcached. Each entry is a part of a block, followed by a keyed digest. Only Copyset servers
 * that have the root key can compute the digest, so a cache server cannot forge entries. A cache server that fails or
 * is too slow is skipped until it answers a probe. It can therefore delay a few reads, but never make one fail.
 */
import { type CallOptions, raceAbort, throwIfAborted } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { emptyBytes, equalBytes, utf8 } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { blake3 } from '../../base/hash/blake3.ts';
import { digestBytes, hmacSha256 } from '../../base/hash/hash.ts';
import type { Log } from '../../base/observe/log.ts';
import { type BlockName, nameBlock } from '../../contracts/storage/block-name.ts';
import type { ByteRange } from '../../contracts/storage/byte-range.ts';
import { type CacheServers, keyOfPart, type PartName, partBytes } from './cache-servers.ts';
import { ServerHealth } from './server-health.ts';

export type TierUsage = {
  readonly hits: number;
  readonly misses: number;
  /** The number of failed calls, plus the number of entries that were dropped because of a wrong digest. */
  readonly failures: number;
};

/** Without `range`, a call covers the whole block. A range must consist of whole parts (see `wholeParts`). */
export type PartOptions = CallOptions & { readonly range?: ByteRange | undefined };

/** Widens a range to the boundaries of the parts that contain it. */
export function wholeParts({ from, to, of }: ByteRange): ByteRange {
  const end = Math.ceil(to / partBytes) * partBytes;
  return { from: Math.floor(from / partBytes) * partBytes, to: Math.min(end, of), of };
}

export type CacheTierOptions = {
  /** The name of the tier in metrics and in the output of commands. */
  readonly name: string;
  readonly servers: CacheServers;
  readonly clock: Clock;
  readonly log: Log;
  /** The key for the digests of entries. All Copyset servers that use the same cache need the same secret. */
  readonly secret: Uint8Array;
  /** Larger blocks are not cached. */
  readonly maxEntryBytes: number;
  /** A server that sends nothing for this long while calls are pending is skipped until it answers a probe. */
  readonly timeoutMs?: number;
  readonly probePeriodMs?: number;
};

export type ServerProblem = { readonly server: string; readonly reason: string };

/**
 * By default, a failed call is treated like a cache miss. With `mustSucceed`, the call gets a longer timeout and
 * rejects on failure. Commands that change the cache need this.
 */
type Strictness = { readonly mustSucceed?: boolean };

/** A verified part, and the size of its block. */
type VerifiedPart = { readonly data: Uint8Array; readonly of: number };

const sizeBytes = 4;
/** The limit for writes in flight. Reads use the same connections, and must not queue behind too much data. */
const maxWritingBytes = 16 * 2 ** 20;
const maxWaitingWrites = 4096;
/** How many block names `check` generates. That is enough to reach every server if there are a few dozen. */
const checkedNames = 256;
/** The number of parts in the largest possible block. `purge` stops here even if a server claims to have more. */
const maxParts = 2 ** 27 / partBytes;
/** The part number that `check` uses for its test write. No real block has this many parts. */
const checkedPart = 2 ** 20;

export class CacheTier {
  readonly name: string;
  readonly #options: Required<CacheTierOptions>;
  readonly #health = new Map<string, ServerHealth>();
  readonly #writing = new Semaphore('writes to the cache tier', maxWritingBytes, maxWaitingWrites);
  readonly #closing = new AbortController();
  #hits = 0;
  #misses = 0;
  #damaged = 0;

  constructor(options: CacheTierOptions) {
    this.name = options.name;
    this.#options = { timeoutMs: 25, probePeriodMs: 1000, ...options };
  }

  /** Servers that are not used at the moment, and why. */
  get offline(): readonly ServerProblem[] {
    return this.#problems(({ problem }) => problem?.message);
  }

  /** Servers that serve reads but do not accept new data, and why. */
  get readOnly(): readonly ServerProblem[] {
    return this.#problems(({ problem, refusal }) => (problem === undefined ? refusal : undefined));
  }

  /** Asks all servers whether they answer and accept new data, so that `offline` and `readOnly` are current. */
  async check(): Promise<void> {
    const { servers } = this.#options;
    const names = Array.from({ length: checkedNames }, (_, number) => nameBlock([utf8(`${number}`)]));
    const byServer = new Map(names.map((name) => [servers.serverOf(name), name]));
    const checks = Array.from(byServer, async ([server, block]) => {
      const health = this.#healthOf(server, block);
      await health.check();
      if (health.problem !== undefined) return;
      const part = { block, number: checkedPart };
      await this.#write(part, emptyBytes, { isPinned: false, mustSucceed: true });
      await servers.delete(part);
    });
    // Errors can be ignored here, because each server's `ServerHealth` has recorded them.
    await Promise.all(checks.map((check) => check.catch(throwIfBug)));
  }

  async get(name: BlockName, { range, signal }: PartOptions = {}): Promise<Uint8Array | undefined> {
    this.#check(signal);
    const found = await raceAbort(this.#read(name, range), signal);
    if (found === undefined) this.#misses++;
    else this.#hits++;
    return found;
  }

  /**
   * Stores a block or a range of it. A pinned entry has no TTL, so it stays until `delete` or `purge`. With
   * `mustSucceed`, the call rejects with `read_only` if a server does not accept new data.
   */
  async put(
    name: BlockName,
    bytes: Uint8Array,
    { range, isPinned = false, signal, ...strictness }: PartOptions & Strictness & { readonly isPinned?: boolean } = {},
  ): Promise<void> {
    this.#check(signal);
    const { from, to, of } = range ?? { from: 0, to: bytes.byteLength, of: bytes.byteLength };
    if (of > this.#options.maxEntryBytes) return;
    const write = (number: number) => {
      const start = number * partBytes;
      const part = { block: name, number };
      const data = bytes.subarray(start - from, Math.min(start + partBytes, of) - from);
      return this.#write(part, this.#seal(part, data, of), { isPinned, ...strictness });
    };
    const numbers = partNumbers({ from, to });
    const writeInOrder = async () => {
      for (const number of numbers) await write(number);
    };
    await raceAbort<unknown>(isPinned ? writeInOrder() : Promise.all(numbers.map(write)), signal);
  }

  /** Returns how many bytes of the block are cached. `blockBytes` is the size of the whole block. */
  async cachedBytes(
    name: BlockName,
    blockBytes: number,
    { signal, ...strictness }: CallOptions & Strictness = {},
  ): Promise<number> {
    this.#check(signal);
    const sizes = partNumbers({ from: 0, to: blockBytes }).map(async (number) => {
      const isCached = await this.#ask(name, (servers) => servers.has({ block: name, number }), strictness);
      return isCached ? Math.min(partBytes, blockBytes - number * partBytes) : 0;
    });
    return (await raceAbort(Promise.all(sizes), signal)).reduce((sum, bytes) => sum + bytes, 0);
  }

  /** Deletes all parts of a block. Passing `blockBytes` is faster, because otherwise every possible part is deleted. */
  async delete(
    name: BlockName,
    options: CallOptions & Strictness & { readonly blockBytes?: number } = {},
  ): Promise<void> {
    const { blockBytes = this.#options.maxEntryBytes, signal, ...strictness } = options;
    this.#check(signal);
    const lastFirst = partNumbers({ from: 0, to: blockBytes }).toReversed();
    const deletes = lastFirst.map(async (number) => {
      const refusal = await this.#ask(name, (servers) => servers.delete({ block: name, number }), strictness);
      if (refusal !== undefined && strictness.mustSucceed) throw this.#refused(refusal);
    });
    await raceAbort(Promise.all(deletes), signal);
  }

  /**
   * Deletes a pinned block of unknown size. Returns false if the server may still have the block. The parts of a pinned
   * block are written first to last and deleted last to first, so the first missing part marks the end.
   */
  async purge(name: BlockName, options: CallOptions = {}): Promise<boolean> {
    const has = (number: number) => this.#ask(name, (servers) => servers.has({ block: name, number }));
    let parts = 0;
    while (parts < maxParts && (await has(parts))) parts++;
    if (parts > 0) await this.delete(name, { ...options, blockBytes: parts * partBytes });
    return (await has(0)) === false;
  }

  usage(): TierUsage {
    const failures = [...this.#health.values()].reduce((sum, health) => sum + health.failures, this.#damaged);
    return { hits: this.#hits, misses: this.#misses, failures };
  }

  async close(): Promise<void> {
    if (this.#closing.signal.aborted) return;
    this.#closing.abort(new CopysetError('closed', 'the cache tier is closed'));
    this.#options.servers.close();
  }

  /** Without a range, the first part is read on its own, because it reveals the size of the block. */
  async #read(name: BlockName, range: ByteRange | undefined): Promise<Uint8Array | undefined> {
    const first = range === undefined ? await this.#readPart({ block: name, number: 0 }) : undefined;
    if (range === undefined && first === undefined) return undefined;
    const { from, to } = range ?? { from: partBytes, to: first?.of ?? 0 };
    const rest = await Promise.all(partNumbers({ from, to }).map((number) => this.#readPart({ block: name, number })));
    const parts = first === undefined ? rest : [first, ...rest];
    if (parts.length === 1) return parts[0]?.data;
    const found = parts.flatMap((part) => part?.data ?? []);
    return found.length === parts.length ? Buffer.concat(found) : undefined;
  }

  async #readPart(part: PartName): Promise<VerifiedPart | undefined> {
    const value = await this.#ask(part.block, (servers) => servers.get(part));
    const opened = value && this.#open(part, value);
    if (value === undefined || opened !== undefined) return opened;
    this.#damaged++;
    await this.#ask(part.block, (servers) => servers.delete(part));
    return undefined;
  }

  /**
   * Encodes an entry with this layout:
   *
   *     data    up to `partBytes`
   *     size    4 bytes, big endian: the size of the whole block
   *     digest  32 bytes
   */
  #seal(part: PartName, data: Uint8Array, of: number): Uint8Array {
    const size = new Uint8Array(sizeBytes);
    new DataView(size.buffer).setUint32(0, of);
    return Buffer.concat([data, size, this.#digest(part, data, size)]);
  }

  /** Decodes and verifies an entry. Returns undefined if its digest is wrong. */
  #open(part: PartName, value: Uint8Array): VerifiedPart | undefined {
    const end = value.byteLength - digestBytes;
    if (end < sizeBytes) return undefined;
    const data = value.subarray(0, end - sizeBytes);
    const size = value.subarray(end - sizeBytes, end);
    if (!equalBytes(value.subarray(end), this.#digest(part, data, size))) return undefined;
    return { data, of: new DataView(size.buffer, size.byteOffset).getUint32(0) };
  }

  /**
   * Returns an HMAC of the part's key and the hash of its content. Hashing the content first lets it use the faster
   * BLAKE3, and the fixed length of that hash shows where the key ends.
   */
  #digest(part: PartName, data: Uint8Array, size: Uint8Array): Uint8Array {
    const content = blake3([size, data]);
    return hmacSha256(this.#options.secret, Buffer.concat([utf8(keyOfPart(part)), content]));
  }

  #check(signal: AbortSignal | undefined): void {
    throwIfAborted(this.#closing.signal);
    throwIfAborted(signal);
  }

  async #write(
    part: PartName,
    value: Uint8Array,
    { isPinned, ...strictness }: Strictness & { readonly isPinned: boolean },
  ): Promise<void> {
    using _ = await this.#writing.acquire(value.byteLength);
    const refusal = await this.#ask(part.block, (servers) => servers.set(part, value, { isPinned }), strictness);
    this.#healthOf(this.#options.servers.serverOf(part.block), part.block).noteWrite(refusal);
    if (refusal !== undefined && strictness.mustSucceed) throw this.#refused(refusal);
  }

  #refused(reason: string): CopysetError {
    return new CopysetError('read_only', `${this.name} does not accept changes. ${reason}`);
  }

  #problems(reasonOf: (health: ServerHealth) => string | undefined): readonly ServerProblem[] {
    return [...this.#health].flatMap(([server, health]) => {
      const reason = reasonOf(health);
      return reason === undefined ? [] : { server, reason };
    });
  }

  /** Runs a call on the block's server. Without `mustSucceed`, returns undefined if that server is skipped or fails. */
  #ask<T>(
    name: BlockName,
    call: (servers: CacheServers) => Promise<T>,
    { mustSucceed = false }: Strictness = {},
  ): Promise<T | undefined> {
    const { servers } = this.#options;
    const health = this.#healthOf(servers.serverOf(name), name);
    return mustSucceed ? health.require(() => call(servers)) : health.ask(() => call(servers));
  }

  /**
   * Returns the health tracker of a server. `name` can be any block that maps to this server, and is used for probes.
   */
  #healthOf(server: string, name: BlockName): ServerHealth {
    const known = this.#health.get(server);
    if (known !== undefined) return known;
    const { servers, name: tier, clock, log, timeoutMs, probePeriodMs } = this.#options;
    const probe = (options: CallOptions) => servers.probe(name, options);
    const receivedBytes = () => servers.receivedBytes(name);
    const surroundings = { receivedBytes, clock, log, timeoutMs, probePeriodMs, closing: this.#closing.signal };
    const health = new ServerHealth({ tier, server, probe, ...surroundings });
    this.#health.set(server, health);
    return health;
  }
}

function partNumbers({ from, to }: { readonly from: number; readonly to: number }): readonly number[] {
  const first = Math.floor(from / partBytes);
  // An empty block is stored as one empty part.
  return Array.from({ length: Math.max(Math.ceil(to / partBytes) - first, from === 0 ? 1 : 0) }, (_, at) => first + at);
}
