/**
 * Redis as a cache: one server, a primary with replicas under Sentinel, or Redis Cluster. We wrote our own client,
 * because a misbehaving server could crash the process through the library that we used before
 * (docs/design/reads.md).
 */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import type { BlockName } from '../../../contracts/storage/block-name.ts';
import { type CacheServers, keyOfPart, type PartName } from '../cache-servers.ts';
import { type Command, ErrorReply, type RedisNode, type RedisReply, withoutError } from './redis-node.ts';
import { Router, type RouterOptions } from './router.ts';
import { addressOf } from './topology.ts';

export type RedisServersOptions = RouterOptions & { readonly ttlSeconds: number };

/** The limit on redirects. A migrating slot needs two: one to its current server, and one to its next server. */
const maxRedirects = 3;

export class RedisServers implements CacheServers {
  readonly #options: RedisServersOptions;
  readonly #router: Router;
  readonly #name: string;
  #reads = 0;

  constructor(options: RedisServersOptions) {
    const { mode, addresses } = options;
    this.#options = options;
    this.#router = new Router(options);
    this.#name =
      typeof mode === 'object'
        ? `the primary of ${mode.sentinelMaster}`
        : addresses.map(({ host, port }) => `${host}:${port}`).join();
  }

  serverOf(name: BlockName): string {
    if (this.#options.mode !== 'cluster') return this.#name;
    return this.#router.knownShard(name)?.primary.name ?? this.#name;
  }

  receivedBytes(name: BlockName): number {
    return this.#nodesOf(name).reduce((sum, node) => sum + node.receivedBytes, 0);
  }

  async get(part: PartName): Promise<Uint8Array | undefined> {
    const command = ['GET', keyOfPart(part)];
    const reply = await this.#readReplica(part.block, command);
    // A key of another Redis type is returned as an empty value, which fails verification and is then deleted.
    if (reply instanceof ErrorReply && reply.code === 'WRONGTYPE') return emptyBytes;
    const value = withoutError(reply);
    if (value === undefined || value instanceof Uint8Array) return value;
    throw new CopysetError('cache.unreachable', 'Redis: the reply to GET is not a value');
  }

  set(part: PartName, bytes: Uint8Array, { isPinned }: { readonly isPinned: boolean }): Promise<string | undefined> {
    const expiry = isPinned ? [] : ['EX', String(this.#options.ttlSeconds), 'NX'];
    return this.#change(part.block, ['SET', keyOfPart(part), bytes, ...expiry]);
  }

  delete(part: PartName): Promise<string | undefined> {
    return this.#change(part.block, ['DEL', keyOfPart(part)]);
  }

  async has(part: PartName): Promise<boolean> {
    return withoutError(await this.#callPrimary(part.block, ['EXISTS', keyOfPart(part)])) === 1;
  }

  /**
   * Probes the primary. The failure that caused the probe may have come from a replica, so all replicas are
   * disconnected. They are used again after their next successful handshake.
   */
  async probe(name: BlockName, { signal }: CallOptions): Promise<void> {
    const [primary, ...replicas] = this.#nodesOf(name);
    for (const replica of replicas) replica.disconnect('it may have failed');
    try {
      await raceAbort(this.has({ block: name, number: 0 }), signal);
    } finally {
      if (signal?.aborted) primary?.disconnect('it does not answer');
    }
  }

  close(): void {
    this.#router.close();
  }

  /** The known servers that store the block, starting with the primary. */
  #nodesOf(name: BlockName): readonly RedisNode[] {
    const shard = this.#router.knownShard(name);
    return shard === undefined ? [] : [shard.primary, ...shard.replicas];
  }

  /** Reads from the replicas round-robin. Falls back to the primary if no replica is ready or the chosen one fails. */
  async #readReplica(name: BlockName, command: Command): Promise<RedisReply> {
    const { primary, replicas } = await this.#router.shard(name);
    const ready = replicas.filter(({ isReady }) => isReady);
    const readers = this.#options.mode === 'cluster' ? [primary, ...ready] : ready;
    const reader = readers[this.#reads++ % readers.length] ?? primary;
    if (reader !== primary) {
      try {
        return withoutError(await reader.call(command));
      } catch (error) {
        throwIfBug(error);
      }
    }
    return await this.#callPrimary(name, command);
  }

  /**
   * Sends a command to the primary and follows redirects of Redis Cluster. The router learns about a moved slot only at
   * its next refresh.
   */
  async #callPrimary(name: BlockName, command: Command): Promise<RedisReply> {
    let node = (await this.#router.shard(name)).primary;
    let reply = await node.call(command);
    for (let redirects = 0; redirects < maxRedirects && this.#options.mode === 'cluster'; redirects++) {
      const [, kind, host, port] =
        (reply instanceof ErrorReply && /^(MOVED|ASK) \d+ (.*):(\d+)$/.exec(reply.text)) || [];
      if (kind === undefined) break;
      node = this.#router.nodeAt(addressOf([host, port], node));
      reply = await (kind === 'ASK' ? node.call(['ASKING'], command) : node.call(command));
    }
    return reply;
  }

  /** Sends a write or a delete. Resolves with the reason if Redis rejects the command, and otherwise with undefined. */
  async #change(name: BlockName, command: Command): Promise<string | undefined> {
    const reply = await this.#callPrimary(name, command);
    return reply instanceof ErrorReply ? (refusals.get(reply.code) ?? reply.text) : undefined;
  }
}

/** Explanations and advice for rejected writes, keyed by the first word of the Redis error. */
const refusals: ReadonlyMap<string, string> = new Map([
  ['OOM', 'Redis is full and evicts nothing. Set `maxmemory-policy volatile-lfu`, or evict pinned data.'],
  ['READONLY', 'This is a replica. Use the address of its primary, or Sentinel.'],
  ['MISCONF', 'Redis cannot save its data to disk. Free space there, or set `save ""` in its configuration.'],
  ['NOREPLICAS', 'Redis has fewer replicas than `min-replicas-to-write` requires. Start them, or reduce that number.'],
]);
