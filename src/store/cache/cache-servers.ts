/**
 * The contract of cache servers, with drivers for Redis and Memcached. They store parts of blocks, which are immutable
 * and named by their content, so an entry is never stale. The servers manage their own capacity and eviction, and may
 * lose entries at any time.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';

/** The size of a part. It fits Memcached's default entry limit of 1 MiB. The last part of a block can be smaller. */
export const partBytes = 512 * 1024;

/** Part `number` of a block, counted from 0. */
export type PartName = { readonly block: BlockName; readonly number: number };

/** The key of a part. Redis Cluster places all keys with the same text in braces on the same server. */
export function keyOfPart({ block, number }: PartName): string {
  return `copyset:{${block}}:${number}`;
}

/** A driver for cache servers. A failed call rejects with `cache.unreachable`. */
export type CacheServers = {
  /** The name of the server that stores the block. If one server fails, the other servers remain in use. */
  serverOf(name: BlockName): string;
  /** Counts the bytes received from the block's server. A growing count shows that a slow server is still alive. */
  receivedBytes(name: BlockName): number;
  get(part: PartName): Promise<Uint8Array | undefined>;
  /**
   * Stores an entry, which expires unless it is pinned. An unpinned write may leave an existing entry unchanged. If the
   * server rejects the write, the result is a message with the reason and the remedy.
   */
  set(part: PartName, value: Uint8Array, options: { readonly isPinned: boolean }): Promise<string | undefined>;
  has(part: PartName): Promise<boolean>;
  /** Deletes an entry. If the server rejects the delete, the result is a message with the reason, as for `set`. */
  delete(part: PartName): Promise<string | undefined>;
  /** Resolves if the server that stores the block answers. When the signal aborts, the connection is closed. */
  probe(name: BlockName, options: CallOptions): Promise<void>;
  close(): void;
};
