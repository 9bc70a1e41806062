/** The modules up to the APIs, which neither open drivers nor run background work. layers.ts lists the others. */

export type Module = { readonly imports: readonly string[]; readonly purpose: readonly [string, string] };

export const lowerModules = {
  base: {
    imports: [],
    purpose: [
      'Small building blocks that know nothing about storage: bytes, hashes, ids, errors, time and async helpers.',
      'Every other module may use them.',
    ],
  },
  config: {
    imports: [],
    purpose: [
      'The table of all options, and the configuration file.',
      'Flags, environment variables and help are generated from that table.',
    ],
  },
  observe: {
    imports: [],
    purpose: ['The log and the registry of metrics.', 'Other modules define their own metrics with them.'],
  },
  encryption: {
    imports: [],
    purpose: [
      'Ciphers, the key ring and the client for a key service.',
      'The records that hold keys belong to `catalog`.',
    ],
  },
  disk: {
    imports: [],
    purpose: [
      'Files with defined durability.',
      'One driver uses the operating system; the other works in memory and simulates power loss.',
    ],
  },
  rpc: {
    imports: ['observe'],
    purpose: [
      'Calls between the nodes of a site.',
      'It authenticates the nodes, and limits the memory that their calls can use.',
    ],
  },
  kv: {
    imports: ['observe', 'disk', 'rpc'],
    purpose: [
      'An ordered, transactional key-value store, with drivers for memory, SQLite, PostgreSQL and etcd.',
      'Its journal replicates SQLite to several volumes.',
    ],
  },
  layout: {
    imports: [],
    purpose: ['Maps partitions to copysets, and plans how that map changes.', 'It does no I/O.'],
  },
  catalog: {
    imports: ['kv', 'layout'],
    purpose: [
      'The records of buckets, versions, uploads, volumes and keys.',
      'The module also has the transactions that change them.',
    ],
  },
  sigv4: {
    imports: [],
    purpose: ['Request signatures in Signature Version 4.', 'The S3 client and the S3 API both use them.'],
  },
  's3-client': {
    imports: ['sigv4'],
    purpose: ['A client for any S3 endpoint.', 'Volumes in S3, backups and the commands use it.'],
  },
  webhdfs: {
    imports: [],
    purpose: ['A client for HDFS over HTTP.', 'Volumes in HDFS, backups, `import` and `export` use it.'],
  },
  transfer: {
    imports: ['s3-client', 'webhdfs'],
    purpose: [
      'Copies one object to an S3 service or to HDFS, and verifies the copy.',
      'The commands and the server share this code.',
    ],
  },
  volume: {
    imports: ['observe', 'disk', 'rpc', 's3-client', 'webhdfs'],
    purpose: [
      'Stores immutable blocks on one disk or in one storage engine.',
      'It has drivers for memory, local files, S3 and HDFS.',
    ],
  },
  replica: {
    imports: ['observe', 'kv', 'catalog', 'layout', 'volume'],
    purpose: [
      'Keeps several copies of each block on different volumes.',
      'It writes them with a quorum, verifies reads, and repairs copies.',
    ],
  },
  cache: {
    imports: ['observe'],
    purpose: [
      'Keeps hot blocks close to the readers.',
      'It has a cache in memory, and cache tiers in Redis and Memcached.',
    ],
  },
  'hub-format': {
    imports: [],
    purpose: [
      'Says how the repositories of a hub are stored in a bucket, and how its tokens are made.',
      'The server, the commands and the console share this code.',
    ],
  },
  'hub-client': {
    imports: ['hub-format'],
    purpose: [
      'A client that reads repositories from huggingface.co, or from any other server of its API.',
      'The mirror and the commands use it.',
    ],
  },
  admin: {
    imports: ['observe', 'sigv4', 'hub-format'],
    purpose: [
      'The contract of the admin API, with its HTTP server and client.',
      '`admin-service` implements the operations.',
    ],
  },
  balancer: {
    imports: ['config', 'admin'],
    purpose: [
      'Writes the configuration of nginx, HAProxy or LVS for the live nodes.',
      'It can follow the nodes and reload the load balancer.',
    ],
  },
  jobs: {
    imports: ['observe', 'admin'],
    purpose: ['Runs periodic and long-running work.', 'It reports progress and ends the work when the server stops.'],
  },
  access: {
    imports: ['encryption', 'kv', 'catalog', 'admin'],
    purpose: ['Access keys and policies.', 'The module decides whether a request is allowed.'],
  },
  openid: {
    imports: ['admin', 'access'],
    purpose: [
      'Talks to OpenID providers, and verifies their tokens.',
      'STS and the single sign-on of the console load it when they need it.',
    ],
  },
  object: {
    imports: ['observe', 'encryption', 'kv', 'catalog', 'layout', 'cache', 'replica', 'hub-format'],
    purpose: [
      'The object API: buckets, objects, versions and multipart uploads.',
      'It cuts objects into blocks and collects the blocks that are no longer used.',
    ],
  },
  s3: {
    imports: ['observe', 'admin', 'access', 'openid', 'object', 'sigv4', 'hub-format'],
    purpose: ['The S3 API on top of the object API.', 'It includes the two HTTP servers that serve it.'],
  },
  hub: {
    imports: ['observe', 'admin', 'hub-format', 'hub-client', 'sigv4', 'access', 'object', 's3'],
    purpose: ['The Hugging Face Hub API on top of the object API.', 'The port of the S3 API serves it below `/_hf/`.'],
  },
} as const satisfies Record<string, Module>;
