/**
 * The architecture: what each module (a folder of src/) is for, and which others it may import besides `base`. A module
 * imports only modules that come before it here. `npm run check` enforces this, and `npm run docs` copies the purposes
 * into ARCHITECTURE.md and into the README.md of each module.
 */

export type Module = { readonly imports: readonly string[]; readonly purpose: readonly [string, string] };

export const modules = {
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
  admin: {
    imports: ['observe', 'sigv4'],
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
    imports: ['observe', 'encryption', 'kv', 'catalog', 'layout', 'cache', 'replica'],
    purpose: [
      'The object API: buckets, objects, versions and multipart uploads.',
      'It cuts objects into blocks and collects the blocks that are no longer used.',
    ],
  },
  s3: {
    imports: ['observe', 'admin', 'access', 'openid', 'object', 'sigv4'],
    purpose: ['The S3 API on top of the object API.', 'It includes the two HTTP servers that serve it.'],
  },
  storage: {
    imports: [
      'config',
      'observe',
      'encryption',
      'disk',
      'kv',
      'layout',
      'catalog',
      's3-client',
      'webhdfs',
      'volume',
      'replica',
      'cache',
      'admin',
      'jobs',
      'access',
      'object',
    ],
    purpose: [
      'Opens the data directory, the volumes and the catalog, and selects their drivers.',
      'It connects them to the object API.',
    ],
  },
  maintenance: {
    imports: [
      'config',
      'observe',
      'kv',
      'layout',
      'catalog',
      'volume',
      'replica',
      'admin',
      'jobs',
      'object',
      'storage',
    ],
    purpose: [
      'The background work that keeps data safe.',
      'It watches volumes, repairs and scrubs copies, and schedules garbage collection.',
    ],
  },
  cluster: {
    imports: [
      'config',
      'observe',
      'encryption',
      'rpc',
      'kv',
      'layout',
      'catalog',
      'volume',
      'replica',
      'admin',
      'jobs',
      'access',
      'object',
      'storage',
      'maintenance',
    ],
    purpose: [
      'Makes several processes the nodes of one site.',
      'It tracks who is a member, who owns each volume, and who runs the jobs that are needed only once.',
    ],
  },
  site: {
    imports: ['config', 'observe', 'encryption', 'kv', 'catalog', 'replica', 'admin', 'jobs', 'access', 'object'],
    purpose: [
      'Connects sites to a group, and replicates buckets between them.',
      'It knows how far each replica has come.',
    ],
  },
  edge: {
    imports: ['observe', 'disk', 'kv', 'catalog', 'volume', 'replica', 'admin', 'jobs', 'object', 'site'],
    purpose: [
      'An edge, which lists some buckets of a site and caches their blocks on a disk.',
      'It serves what it has while the site cannot be reached.',
    ],
  },
  backup: {
    imports: [
      'config',
      'observe',
      'encryption',
      'disk',
      'kv',
      'catalog',
      's3-client',
      'webhdfs',
      'replica',
      'admin',
      'jobs',
      'access',
      'object',
    ],
    purpose: [
      'Writes encrypted, incremental snapshots of a store to a directory, an S3 service or HDFS.',
      'It also verifies, prunes and restores them.',
    ],
  },
  events: {
    imports: ['observe', 'kv', 'catalog', 'admin', 'jobs'],
    purpose: ['Sends the events of buckets to webhooks, at least once.', 'It limits how many of them wait.'],
  },
  targets: {
    imports: [
      'config',
      'observe',
      'kv',
      'catalog',
      's3-client',
      'webhdfs',
      'transfer',
      'admin',
      'jobs',
      'object',
      'site',
    ],
    purpose: [
      'Copies buckets continuously to S3 services, HDFS and directories, as plain objects.',
      'It knows how far each copy has come, and which objects it has written.',
    ],
  },
  'admin-service': {
    imports: [
      'targets',
      'events',
      'backup',
      'site',
      'cluster',
      'config',
      'kv',
      'layout',
      'catalog',
      'volume',
      'replica',
      'cache',
      'admin',
      'jobs',
      'access',
      'object',
      's3',
      'storage',
      'maintenance',
    ],
    purpose: ['Implements the admin API.', 'It authorizes calls, reports the status and does what operators ask for.'],
  },
  'console-server': {
    imports: ['encryption', 'sigv4', 'admin', 'access', 'openid', 'object', 's3', 'admin-service'],
    purpose: [
      'Serves the web console: its files, its sessions, and the requests that it makes for its users.',
      'The pages are a workspace beside `src/`.',
    ],
  },
  server: {
    imports: [
      'console-server',
      'openid',
      'edge',
      'targets',
      'events',
      'backup',
      'balancer',
      'config',
      'observe',
      'encryption',
      'disk',
      'kv',
      'catalog',
      'volume',
      'cache',
      'admin',
      'jobs',
      'access',
      'object',
      's3',
      'storage',
      'cluster',
      'maintenance',
      'site',
      'admin-service',
    ],
    purpose: ['Starts and stops one process.', 'It owns the listeners, the request threads and monitoring.'],
  },
  doctor: {
    imports: ['config', 'observe', 'disk', 'kv', 'admin', 's3', 'storage', 'server'],
    purpose: [
      'The program behind `copyset doctor`.',
      'It checks a machine and its configuration, and says how to fix what is wrong.',
    ],
  },
  'cache-client': {
    imports: ['s3-client'],
    purpose: ['A cache for applications, with a lifetime for each value.', 'It is a client of an ordinary bucket.'],
  },
  library: {
    imports: ['config', 'admin', 'storage', 'server'],
    purpose: [
      'What programs import from the npm package.',
      'It starts a store inside their process, usually for a test, and exports the admin client.',
    ],
  },
  scheduling: {
    imports: ['observe', 'admin'],
    purpose: [
      'Brings jobs to their data, as a client of the admin API.',
      'It assigns files to workers, and has the scheduler extender for Kubernetes.',
    ],
  },
  command: {
    imports: ['config', 's3-client', 'admin'],
    purpose: [
      'The type of a command, and helpers for its terminal output.',
      'The commands themselves are in `cli` and `planner`.',
    ],
  },
  planner: {
    imports: ['config', 'layout', 'admin', 'command'],
    purpose: ['The capacity planner, a workspace beside `src/`.', 'The command line loads it for `copyset plan`.'],
  },
  console: {
    imports: ['admin', 'command'],
    purpose: [
      'The web console, a workspace beside `src/`.',
      'It runs in the browser, and calls the admin API and the S3 API.',
    ],
  },
  cli: {
    imports: [
      'backup',
      'balancer',
      'config',
      'encryption',
      's3-client',
      'webhdfs',
      'admin',
      's3',
      'storage',
      'server',
      'doctor',
      'cache-client',
      'transfer',
      'observe',
      'scheduling',
      'command',
      'planner',
    ],
    purpose: ['The `copyset` command line.', 'It parses arguments, runs a command and reports its errors.'],
  },
} as const satisfies Record<string, Module>;
