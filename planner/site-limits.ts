/**
 * The limits of a site that more servers do not raise, or even bring closer. docs/design/nodes.md explains
 * them, and a test keeps its table equal to what this file calculates.
 */
import { MiB } from '../src/base/units.ts';
import { type Site, serversOf } from './capacity.ts';
import { daySec } from './units.ts';

/** A node's number is one byte of its version ids. */
export const maxServersInSite = 256;

/** The largest site whose work `npm run bench -- scale` has counted. */
export const maxSimulatedServers = 100;

/** CPU time in microseconds, as measured on two cores on 2026-12-27. */
const costsUs = {
  /** In the database: finding an object, storing one, and reading the lease and heartbeat of one node. */
  database: {
    PostgreSQL: { read: 33, write: 250, heartbeat: 2.3 },
    etcd: { read: 145, write: 570, heartbeat: 3.1 },
  },
  /** On a node: reading the lease and heartbeat of one node. */
  heartbeat: 12,
  /** On a node: one small call that it sends, and one that it answers. */
  call: 27,
  /** On a collector and in the database, for each block. Slices do not divide this, because each reads all records. */
  collection: 9.2,
} as const;

/** The time for each commit of a large batch in PostgreSQL, as measured on the same day. */
const batchedCommitUs = 40;
/** `npm run bench -- scale` has counted these for each node. The last two are for each of the other nodes. */
const heartbeatsPerSec = 1.25;
const membershipReadsPerSec = 1.25;
const pingsPerSec = 1;
/** Stock clients transfer large objects in parts and ranges of this size, which is also the size of a block. */
const requestBytes = 8 * MiB;

export type SiteLimit = {
  readonly what: string;
  /** How much of the limit the site uses at peak load; 1 is all of it. */
  readonly share: number;
  readonly remedy: string;
};

const divide = 'divide the data among several stores';

/** Returns the limits of a site that holds `data` bytes. A single server has none of them. */
export function siteLimitsOf(site: Site, catalog: 'SQLite' | keyof typeof costsUs.database, data: number): SiteLimit[] {
  if (catalog === 'SQLite') return [];
  const { read, write, objectSize, commitLatency, catalogCores } = site.values;
  const nodes = serversOf(site);
  const unitBytes = Math.min(objectSize, requestBytes);
  const [reads, writes] = [read / unitBytes, write / unitBytes];
  const database = costsUs.database[catalog];
  const heartbeats = heartbeatsPerSec * nodes;
  const databaseUs =
    reads * database.read +
    (writes + heartbeats) * database.write +
    membershipReadsPerSec * nodes ** 2 * database.heartbeat;
  const watchingUs = nodes * (pingsPerSec * costsUs.call + membershipReadsPerSec * costsUs.heartbeat);
  // PostgreSQL runs one batch of commits at a time. etcd makes the commits of all nodes durable together.
  const lock = {
    what: 'the lock for commits',
    share: heartbeats * commitLatency + (writes * batchedCommitUs) / 1e6,
    remedy: `give the catalog faster disks (commit-latency), write larger objects, or ${divide}`,
  };
  return [
    ...(catalog === 'PostgreSQL' ? [lock] : []),
    {
      what: "the catalog's cores",
      share: databaseUs / 1e6 / catalogCores,
      remedy: `give the catalog more cores (catalog-cores), use larger objects, or ${divide}`,
    },
    { what: "each node's main thread, to watch the others", share: watchingUs / 1e6, remedy: divide },
    {
      what: 'a day, for one pass of garbage collection',
      share: ((data / unitBytes) * costsUs.collection) / 1e6 / daySec,
      remedy: `use larger objects, or ${divide}`,
    },
  ];
}
