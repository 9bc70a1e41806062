/**
 * A subcode tells apart the causes that share an error code. For example, callers handle a full volume and etcd's quota
 * alike, but they need different remedies. Any client may see these texts, so they contain no names.
 */
export const subcodes = {
  'etcd.quota': {
    text: "The store's metadata has reached the quota of etcd, so writes are refused until an operator frees space",
    hint:
      'adding disks does not help; move the catalog to PostgreSQL with `copyset catalog migrate`, or delete objects. ' +
      'For an external etcd, you can raise --quota-backend-bytes, and then run `etcdctl alarm disarm`',
  },
  'etcd.share': {
    text: "The store's space for metadata is nearly full, and this bucket uses too much of it; delete objects",
    hint: 'delete versions, abort uploads, or move the catalog to PostgreSQL with `copyset catalog migrate`',
  },
  'etcd.pace': {
    text: "The store's space for metadata is nearly full, so writes to this bucket are slowed down; try again",
    hint: 'delete objects, or move the catalog to PostgreSQL with `copyset catalog migrate`',
  },
  'postgres.disk': {
    text: "The disk of PostgreSQL, which holds the store's metadata, is full",
    hint: "free space on PostgreSQL's disk, or enlarge it; adding volumes does not help",
  },
  'catalog.disk': {
    text: "A disk that holds the store's metadata is full; reads still work, and usually deletes",
    hint: 'free space or inodes on the disk of the data directory, or on those of the journals',
  },
  'system.disk': {
    text: 'The system disk of the server is full, or cannot be written',
    hint: 'check that the system disk has free space and inodes, and is writable; `copyset doctor` does that',
  },
  'volume.reserve': {
    text: 'The volumes are nearly full, and their last space is kept for uploads',
    hint: 'delete objects, or add a volume',
  },
  'bucket.counting': {
    text: 'The objects of the bucket are being counted for its new quota; try again',
    hint: 'wait for the count, which `copyset status` lists as a job',
  },
  'bucket.restoring': {
    text: 'The bucket is being restored from a backup, and accepts no writes until then',
    hint: 'wait for the restore; if it was interrupted, run `copyset backup restore` again',
  },
  'edge.cache': {
    text: "The edge's cache loses blocks before they are read",
    hint: 'raise the budget of the edge, or check its disk',
  },
} as const;

type Subcode = keyof typeof subcodes;

export function isSubcode(name: unknown): name is Subcode {
  return typeof name === 'string' && Object.hasOwn(subcodes, name);
}

/**
 * Returns the details for an error. They reach other threads and nodes, and every error that this one causes. Released
 * versions read the subcode from the field `obstacle`, so that name must stay.
 */
export function becauseOf(subcode: Subcode) {
  return { obstacle: subcode, hint: subcodes[subcode].hint };
}
