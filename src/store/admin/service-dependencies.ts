/** The components of a running server that the admin service uses. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { FailingJob } from '../../base/jobs/runner.ts';
import type { ConsoleService } from '../../contracts/admin/console-service.ts';
import type { ServingState, StoreStatus } from '../../contracts/admin/contract.ts';
import type { Observations } from '../../contracts/admin/early-warnings.ts';
import type { GroupStatus } from '../../contracts/admin/group-service.ts';
import type { TeamUsage } from '../../contracts/admin/teams.ts';
import type { ComparedSettings } from '../../contracts/options/scope.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { AccessKey, Account } from '../access/credentials.ts';
import type { CacheTier } from '../cache/cache-tier.ts';
import type { SiteNode } from '../catalog/records/site.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { Kv } from '../kv/kv.ts';
import type { BackgroundJobs } from '../maintenance/background-jobs.ts';
import type { CatalogHistory } from '../maintenance/catalog-history.ts';
import type { LossSearch } from '../maintenance/loss-search.ts';
import type { StoreDate } from '../maintenance/store-date.ts';
import type { VolumeMonitor } from '../maintenance/volume-monitor.ts';
import type { VolumePositions } from '../maintenance/volume-positions.ts';
import type { SiteVoters } from '../managed-etcd/members/site-voters.ts';
import type { ObjectStore } from '../object/store.ts';
import type { OpenCatalog } from '../startup/catalog/open-catalog.ts';
import type { StoreDirectory } from '../startup/directory/store-directory.ts';
import type { SystemDiskGauge } from '../startup/directory/system-disk.ts';
import type { Storage } from '../startup/storage.ts';
import type { ParseRules } from './buckets/lifecycle-service.ts';
import type { Feature } from './feature.ts';

export type ServiceDependencies = {
  /** In a site with managed etcd, all nodes that have joined, including those that have never started. */
  readonly admittedNodes?: () => readonly SiteNode[];
  /** `admittedNodes` is up to a second old unless this is called. */
  readonly refreshAdmittedNodes?: (call: CallOptions) => Promise<void>;
  readonly storage: Storage;
  readonly losses: LossSearch;
  /** The object store with the guards that the S3 API has. */
  readonly store: ObjectStore;
  readonly directory: Pick<StoreDirectory, 'catalog' | 'path' | 'opening' | 'knownAtStart' | 'identifyVolume'>;
  /** Cache tiers on other servers. */
  readonly tiers: readonly CacheTier[];
  readonly account: () => Account;
  readonly dataKey: Uint8Array | undefined;
  readonly saveRootKey: ((key: AccessKey | undefined) => Promise<void>) | undefined;
  readonly keyShares?: {
    /** Erases the shares of the root key on volumes that are leaving, and gives the others new ones. */
    renew(): Promise<void>;
    /** Works like `renew`, and says whether this leaving volume may still have the whole key. */
    mayKeepKey(volume: VolumeId): Promise<boolean>;
  };
  /** The OpenID provider of the console, if it has single sign-on. */
  readonly signOn?: { readonly issuer: string; readonly clientId: string } | undefined;
  /** The Kubernetes cluster in which the server runs. */
  readonly kubernetes?: { readonly issuer: string; readonly ca: string } | undefined;
  readonly jobs: Jobs;
  readonly failingJobs: () => readonly FailingJob[];
  readonly history: CatalogHistory;
  readonly date: StoreDate;
  readonly volumeMonitor: VolumeMonitor;
  readonly positions: Pick<VolumePositions, 'missing' | 'restored'>;
  readonly catalog: Pick<OpenCatalog, 'verifyCatalog' | 'rebuildCatalog' | 'status' | 'readOnlyIssue'>;
  /** Returns the reason why garbage collection cannot free needed space yet, if there is one. */
  readonly garbageObstacle: () => string | undefined;
  readonly observations: () => Observations;
  /** The memory of the machine, and the option `memory-bytes`. A simulated server has neither. */
  readonly memory?: () => { readonly availableBytes: number; readonly budgetBytes: number; readonly threads: number };
  /** A store in memory has none. */
  readonly systemDisk?: SystemDiskGauge | undefined;
  /** Says why the audit log cannot be written, if that is so. */
  readonly auditTrouble?: () => string | undefined;
  readonly settings?: ComparedSettings | undefined;
  /** Whether the site forms from `node-peers`, as in Kubernetes and Compose. */
  readonly hasPeers?: boolean;
  /** What each team has asked of this node in the last minute. */
  readonly teamUsage: () => readonly TeamUsage[];
  /** Opens the volume in a directory. Creates the volume, unless the directory already has a volume of this store. */
  readonly adopt: BackgroundJobs['adopt'];
  /** Removes a volume that is no longer needed from the store. */
  readonly remove: BackgroundJobs['remove'];
  readonly compareVolumes: BackgroundJobs['compareVolumes'];
  readonly maintainJournals: BackgroundJobs['maintainJournals'];
  readonly wakeRepair: () => void;
  /** The most bytes per second that a repair writes to one volume, if there is a limit. */
  readonly repairRate?: number | undefined;
  readonly catalogScrubber: BackgroundJobs['catalogScrubber'];
  readonly scrubJournals: (job: JobControl) => Promise<void>;
  readonly identity: Pick<StoreStatus, 'storeId' | 'version' | 'startedAtMs' | 'metrics' | 'backend'>;
  readonly endpoint: () => string;
  readonly front: () => StoreStatus['front'];
  readonly serving: () => ServingState;
  /** Undefined for a store on one machine. */
  readonly cluster?: Cluster | undefined;
  /** Only in a site that runs its own etcd. */
  readonly voters?: SiteVoters | undefined;
  readonly console: ConsoleService;
  readonly parseLifecycleRules: ParseRules;
  readonly group: KeyGroup;
  /** The bucket that mirrors another hub, if there is one. */
  readonly mirroredBucket?: string | undefined;
  readonly features: readonly Feature[];
};

/** What access keys and roles need from the group of sites that shares them. */
type KeyGroup = {
  /** Changes of keys are committed to this catalog, so that they reach the other sites. */
  readonly keyCatalog: Kv;
  /** Resolves with undefined if this site is in no group. */
  status(options: CallOptions): Promise<GroupStatus | undefined>;
  /** Outside the group's home: refuses the key at once, and has the home disable or remove it at the first contact. */
  revokeHere(key: { readonly accessKeyId: string; readonly isRemoval?: true }, options: CallOptions): Promise<void>;
  /** Whether a revocation of the key waits for the group's home. */
  isRevoking(accessKeyId: string, options: CallOptions): Promise<boolean>;
  /** Whether one of the recent changes that this site has made as the group's home concerns the key. */
  hasChanged(accessKeyId: string, options: CallOptions): Promise<boolean>;
  /** Waits up to ten seconds, and resolves with the sites that may lack what this site knows of the key. */
  findUnconfirmed(accessKeyId: string, options: CallOptions): Promise<readonly string[]>;
  /**
   * Resolves when the changes of keys would survive the failover of a protected pair. Rejects with `site.unreachable`.
   */
  confirmKeys(options: CallOptions): Promise<void>;
};
