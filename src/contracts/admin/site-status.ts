/** With these types, `status` describes the nodes of a site. */
import type { CatalogDatabase } from './catalog-database.ts';

export type NodeStatus = {
  readonly name: string;
  /** `unreachable`: the node holds its lease, but the node that was asked gets no answer from it. */
  readonly state: 'up' | 'starting' | 'unreachable' | 'down';
  /** Set for a machine that has joined, but has not started yet. It has no endpoint and no version. */
  readonly awaitsStart?: boolean | undefined;
  /** Set for a node that has been missing since a recovery of the catalog. It must join again before it can serve. */
  readonly isLeftOut?: boolean | undefined;
  /** The URL of its S3 API. */
  readonly endpoint: string;
  /** The host and port at which other nodes call it. */
  readonly address: string;
  readonly version: string;
  /** Whether it runs the jobs that a site needs only once, such as garbage collection. */
  readonly isCoordinator: boolean;
  /** The nodes that hold a lease but do not answer this one. */
  readonly cannotReach: readonly string[];
  /** How far its clock is ahead of the site's; negative if it is behind. Absent for a node that is down. */
  readonly clockSkewMs?: number | undefined;
  /** Whether its clock is so far from the site's that it is not ready. */
  readonly hasWrongClock?: boolean | undefined;
  /** The zone and the rack of its disks, if they have names. */
  readonly zone?: string | undefined;
  readonly rack?: string | undefined;
  /** Whether the site waits for the node however long it is down. */
  readonly isInMaintenance: boolean;
  /** `lost`: the site has given up the node's disks. `none`: the node has no disks. */
  readonly disks: 'active' | 'draining' | 'drained' | 'lost' | 'none';
  /** Present while the node is down and the site waits for it. */
  readonly absence?: Absence | undefined;
  /** Absent until the node's S3 API listens. */
  readonly backend?: Backend | undefined;
};

/** The addresses and the weight of a server, for load balancers. */
export type Backend = {
  /** The URL of the S3 API, with a host that other machines can use. */
  readonly endpoint: string;
  /** The URL of the listener that serves /readyz. */
  readonly metrics?: string | undefined;
  /** The server's share of the requests, from 1 to 256. */
  readonly weight: number;
};

/** An absence says what will happen to a node that is down. Exactly one of the two optional fields is present. */
export type Absence = {
  readonly node: string;
  /** The time until the site gives up the node and restores its copies elsewhere. */
  readonly lostInMs?: number;
  /** Why the site does not give it up, as the end of a sentence. */
  readonly obstacle?: string;
};

/**
 * How many more failures the site survives now, whichever nodes or volumes they hit. Copies that wait for repair do not
 * count. The value is -1 if some reads or writes fail already. A node's failure includes the servers of the
 * catalog's database on its machine. Other servers of the database appear only in `summary`.
 */
export type Survival = {
  /** This many nodes can fail, and all objects stay readable. */
  readonly nodesForReads: number;
  /** This many nodes can fail, and all writes still succeed. */
  readonly nodesForWrites: number;
  /** This many volumes can be destroyed without loss of data. */
  readonly volumes: number;
  /** This many racks or zones can fail, and all objects stay readable. Absent unless the site has several. */
  readonly racksForReads?: number | undefined;
  readonly zonesForReads?: number | undefined;
  /** The same in words. */
  readonly summary: string;
};

export type SiteStatus = {
  /** The node that was asked. */
  readonly node: string;
  readonly nodes: readonly NodeStatus[];
  /** Absent in a development site that has no database. */
  readonly database?: CatalogDatabase | undefined;
  readonly survives: Survival;
  /** Whether copies are still moving after a change of the volumes. */
  readonly isRebalancing: boolean;
};
