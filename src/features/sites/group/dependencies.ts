/** The components of the server that the group uses. */

import type { CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import type { Address } from '../../../base/config/value.ts';
import type { JobRunner } from '../../../base/jobs/runner.ts';
import type { BlockMemory } from '../../../base/memory/block-memory.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { Random } from '../../../base/random.ts';
import type { AccessKey, Account } from '../../../store/access/credentials.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import type { BlockThreads } from '../../../store/rpc/blocks/block-threads.ts';
import type { BlockMethod, PeerMethod } from '../peers.ts';
import type { Replication, ReplicationOptions } from '../replication.ts';
import type { Auditing, Caller } from './wire/answer.ts';

/** The root key and account id with which this process runs. */
export type RunningAccount = {
  readonly current: Account;
  /** Stores a root key for commands and later starts. Undefined if the root key is in the configuration. */
  readonly saveRootKey: ((key: AccessKey) => Promise<void>) | undefined;
  /** Makes all later requests use this account. */
  switchTo(account: Account): void;
};

/** `listen` and `address` may have port 0, which stands for the port that the listener gets. */
export type SiteAddresses = { readonly listen: Address; readonly address: Address };

/** The callers of the listener that do not belong to the group, such as edges. It is open while there are any. */
export type OtherCallers = {
  /** The methods that the listener serves to them. */
  readonly methods: readonly PeerMethod[];
  readonly blockMethods: readonly BlockMethod[];
  /** Reads these callers from the catalog, and resolves with whether there are any. */
  refresh(options: CallOptions): Promise<boolean>;
  /** Makes one small read. If it resolves with false, so would `refresh`. */
  mayHaveAny(options: CallOptions): Promise<boolean>;
  findCaller(identity: string): Caller | undefined;
};

/** The replicated buckets of this site, which depend on the list of sites. */
export type Dependents = Pick<Replication, 'lossesWithout' | 'survey' | 'followGroup' | 'activeSite' | 'confirmKeys'>;

export type GroupDependencies = {
  readonly kv: Kv;
  /** Its wall clock must be the system time, because sites compare their clocks. */
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly auditing?: Auditing | undefined;
  readonly runner: JobRunner;
  /** The threads for block connections. Without them, these are in the main thread. */
  readonly blockThreads?: BlockThreads | undefined;
  /** The pool for the blocks that arrive. */
  readonly blockMemory?: BlockMemory | undefined;
  /** The memory that the answers of block methods can borrow; see wire/block-share.ts. */
  readonly blockAnswerBytes?: number | undefined;
  /** This site's data key, or undefined if the root key cannot decrypt it. */
  readonly dataKey: Uint8Array | undefined;
  readonly account: RunningAccount;
  /** The name of this node. Undefined for a store on one machine. */
  readonly node: string | undefined;
  /** Returns all nodes of this site, including this one. The list is empty for a store on one machine. */
  readonly nodes: () => readonly { readonly name: string; readonly isLive: boolean }[];
  readonly isCoordinator: () => boolean;
  readonly arbiter?: ReplicationOptions['arbiter'];
  /** Why other sites and edges must call another node; undefined if they may call this one. */
  readonly whyUnfit?: (() => string | undefined) | undefined;
  /** Finds where this node listens for other sites, and the address that they call. */
  readonly findAddresses: (options: CallOptions) => Promise<SiteAddresses>;
};
