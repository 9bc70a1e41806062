/** The dependencies of all operations of the object API: the catalog, the block store, memory and limits. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { BodyMemory } from '../../base/async/memory-budget.ts';
import type { TransferPermits } from '../../base/async/transfer-permits.ts';
import type { Clock } from '../../base/clock.ts';
import type { KeyRing } from '../../base/encryption/key-ring.ts';
import type { Transit } from '../../base/encryption/transit.ts';
import type { BlockMemory } from '../../base/memory/block-memory.ts';
import type { Random } from '../../base/random.ts';
import type { TeamSemaphore } from '../../base/teams/team-semaphore.ts';
import type { MemoryCache } from '../cache/memory-cache.ts';
import type { BucketView } from '../catalog/bucket-view.ts';
import type { Lease } from '../catalog/lease.ts';
import type { Stamps } from '../catalog/stamps.ts';
import type { Kv } from '../kv/kv.ts';
import type { BlockStore } from '../replica/block-store.ts';
import type { CopiesSource } from '../replica/core/default-copies.ts';
import type { SpaceGuard } from '../replica/space-guard.ts';
import type { CountRead } from './content/cached-blocks.ts';
import type { ManifestNodes } from './content/manifest.ts';
import type { WritePace } from './limits/contract.ts';
import type { ListPermits } from './limits/list-costs.ts';
import type { TeamLimiter } from './limits/team-limiter.ts';
import type { ReadAhead } from './read-ahead/read-ahead.ts';
import type { RecentUploads } from './recent-uploads.ts';
import type { RunningWrites } from './running-writes.ts';
import type { BucketOptions } from './store.ts';

export type ObjectLimits = {
  /** The maximum duration of a write request. The grace period of garbage collection is longer than this. */
  readonly requestDeadlineMs: number;
  /** Maximum size of an object uploaded in one request, and of a part. */
  readonly maxBodyBytes: number;
  readonly maxPartNumber: number;
  /** Minimum size of all parts except the last. */
  readonly minPartBytes: number;
  readonly maxInlineBlocks: number;
  /** An upload of more blocks cannot be completed. Copies of tiny blocks could otherwise make billions of them. */
  readonly maxObjectBlocks: number;
  /** A write remembers this many of its blocks by name. */
  readonly maxTrackedBlocks: number;
  /** Limits for a bucket's block size B. */
  readonly minBlockBytes: number;
  readonly maxBlockBytes: number;
  /** A tensor of at least this size gets blocks of its own. Smaller ones form groups of about this size. */
  readonly largeTensorBytes: number;
  /** The number of locks that one access key can hold in a site. */
  readonly maxLocksPerKey: number;
};

export const defaultObjectLimits: ObjectLimits = {
  requestDeadlineMs: 60 * 60 * 1000,
  maxBodyBytes: 5 * 2 ** 30,
  maxPartNumber: 10_000,
  minPartBytes: 5 * 2 ** 20,
  maxInlineBlocks: 16,
  maxObjectBlocks: 2 ** 24,
  maxTrackedBlocks: 1024,
  minBlockBytes: 2 ** 20,
  maxBlockBytes: 128 * 2 ** 20,
  largeTensorBytes: 256 * 1024,
  maxLocksPerKey: 1_000,
};

export type KeySources = { readonly ring?: KeyRing | undefined; readonly service?: Transit | undefined };

/** The components that all operations use. `assembleStorage` in startup/storage.ts creates them once. */
export type ObjectContext = {
  /** The catalog. Its commits are tracked by `writes`. */
  readonly kv: Kv;
  /** Requests and periodic jobs get the list of buckets here, instead of scanning the catalog. */
  readonly buckets: BucketView;
  readonly writes: RunningWrites;
  /** Only a node of a site has a lease that can lapse. */
  readonly watchForLapse?: Lease['watchForLapse'] | undefined;
  /** In a server, this is `CachedBlocks`, which inherits its writes from `ReplicatedBlocks`. */
  readonly blocks: BlockStore;
  readonly cache: MemoryCache;
  readonly countRead?: CountRead | undefined;
  /** Counts the stored bytes that readers have taken from pieces. */
  readonly countLent?: ((thread: 'main' | 'data', source: 'file' | 'memory', bytes: number) => void) | undefined;
  /** Counts the bytes of bodies by the kind of thread that has put them into blocks. */
  readonly countFilled?: ((thread: 'main' | 'data', bytes: number) => void) | undefined;
  /** Keeps background work out of the clients' last space. An edge has no volumes, and therefore none. */
  readonly spaceGuard?: Pick<SpaceGuard, 'claimBlock' | 'claimOptional'> | undefined;
  /** The clock for ages and timeouts. Changes to the system clock do not affect it. */
  readonly clock: Clock;
  readonly stamps: Stamps;
  readonly random: Random;
  /** The memory budget for all bodies. */
  readonly memory: BodyMemory;
  /** Limits the bytes of the blocks that commits read again. */
  readonly confirmations: TeamSemaphore;
  /** Limits how many bytes of large blocks are transferred at the same time. */
  readonly permits: TransferPermits;
  readonly teamLimiter: TeamLimiter;
  /** Set for a request whose team has a limit on writes. */
  readonly pace?: WritePace | undefined;
  /** Set for a copy whose team has a limit on reads. */
  readonly readPace?: Pick<WritePace, 'pay'> | undefined;
  /** Set for copies and completions. */
  readonly listPermits?: ListPermits | undefined;
  /** Set for a client's request that can order hashing without sending the bytes. */
  readonly acquireHashSlot?: ((options: CallOptions) => Promise<Disposable>) | undefined;
  /** The pool of read buffers. */
  readonly blockMemory: BlockMemory;
  /** Prefetches data for sequential readers. If this is undefined, nothing is prefetched. */
  readonly readAhead?: ReadAhead | undefined;
  /** Whether content must be read from the volumes. A cache can keep a wrong fragment's bytes after its repair. */
  readonly skipsCaches?: boolean;
  /** The cache of manifest nodes. If this is undefined, every read fetches the manifest again. */
  readonly nodes?: ManifestNodes | undefined;
  /** It spares most parts a read of their upload's record. */
  readonly recentUploads: RecentUploads;
  /** Without them, only SSE-C encrypts objects. */
  readonly keys?: KeySources | undefined;
  /** The names of the webhooks to which buckets may send events. */
  readonly webhooks?: readonly string[] | undefined;
  readonly limits: ObjectLimits;
  readonly bucketDefaults: BucketOptions;
  /** Where the number of copies in `bucketDefaults` comes from. */
  readonly copiesSource: CopiesSource;
};
