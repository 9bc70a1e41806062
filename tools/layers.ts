/**
 * The architecture: the eight folders of src/, the modules in them, and what each module may import. `npm run check`
 * enforces this table, and `npm run docs` copies the purposes into ARCHITECTURE.md and into the README.md of each
 * folder and module.
 */

/** A folder imports only the folders below it. */
export const folders = {
  cli: 'The command line',
  server: 'Starts and stops one process',
  features: 'What a store can run without',
  api: 'What clients and operators call',
  store: 'Keeps objects safe in one site',
  clients: 'Calls a store or another service',
  contracts: 'What clients and servers agree on',
  base: 'Knows nothing about storage',
} as const;

export type Module = { readonly imports: readonly string[]; readonly purpose: readonly [string, string] };

/**
 * A module is named by its path below src/; `planner` and `console` are workspaces beside src/. A module imports only
 * modules that come before it here. The modules above `contracts` and `base` may import those two without listing them.
 */
export const modules: Readonly<Record<string, Module>> = {
  base: {
    imports: [],
    purpose: [
      'Small building blocks that know nothing about storage: bytes, hashes, ids, errors, time and async helpers.',
      'Every other module may use them.',
    ],
  },
  'base/config': {
    imports: [],
    purpose: [
      'Reads options from flags, the environment and a configuration file.',
      'It declares none itself, because each option lives with what it configures.',
    ],
  },
  'base/observe': {
    imports: [],
    purpose: ['The log and the registry of metrics.', 'Other modules define their own metrics with them.'],
  },
  'base/encryption': {
    imports: [],
    purpose: [
      'Ciphers, the key ring and the client for a key service.',
      'The records that hold keys belong to `store/catalog`.',
    ],
  },
  'base/jobs': {
    imports: ['base/observe'],
    purpose: ['Runs periodic and long-running work.', 'It reports progress and ends the work when the server stops.'],
  },
  'contracts/storage': {
    imports: [],
    purpose: [
      'The names of blocks, volumes and erasure codes, and the levels of the stored format.',
      'The store, the admin API and the planner all speak of them.',
    ],
  },
  'contracts/s3': {
    imports: [],
    purpose: [
      'The terms of S3, such as checksums, ACLs and signatures.',
      'The S3 client and the S3 API both use them.',
    ],
  },
  'contracts/checkpoints': {
    imports: ['contracts/s3'],
    purpose: [
      'Says how a checkpoint is committed, and which of its files a copy must write last.',
      '`features/checkpoints` implements the calls.',
    ],
  },
  'contracts/hub': {
    imports: [],
    purpose: [
      'Says how the repositories of a hub are stored in a bucket, and how its tokens are made.',
      'The server, the commands and the console share this code.',
    ],
  },
  'contracts/admin': {
    imports: ['contracts/storage', 'contracts/s3', 'contracts/hub'],
    purpose: [
      'The operations of the admin API, and their results.',
      '`clients/admin` calls them, and `api/admin` serves them.',
    ],
  },
  'contracts/options': {
    imports: ['contracts/storage', 'contracts/s3', 'contracts/admin'],
    purpose: [
      'The options and the values that a server and the commands both understand.',
      'It also reads the files with secrets that options name.',
    ],
  },
  'contracts/policy': {
    imports: ['contracts/admin'],
    purpose: [
      'The language of access policies.',
      'The commands translate policies into it, and `store/access` applies them.',
    ],
  },
  'clients/s3': {
    imports: [],
    purpose: ['A client for any S3 endpoint.', 'Volumes in S3, backups and the commands use it.'],
  },
  'clients/webhdfs': {
    imports: [],
    purpose: ['A client for HDFS over HTTP.', 'Volumes in HDFS, backups, targets and `import` use it.'],
  },
  'clients/transfer': {
    imports: ['clients/s3', 'clients/webhdfs'],
    purpose: [
      'Copies one object to an S3 service or to HDFS, and verifies the copy.',
      'The commands and the server share this code.',
    ],
  },
  'clients/hub': {
    imports: [],
    purpose: [
      'A client that reads repositories from huggingface.co, or from any other server of its API.',
      'The mirror and the commands use it.',
    ],
  },
  'clients/admin': {
    imports: [],
    purpose: [
      'A client for the admin API.',
      'It calls a server through its Unix socket, or over the network with an access key.',
    ],
  },
  'clients/balancer': {
    imports: [],
    purpose: [
      'Writes the configuration of nginx, HAProxy or LVS for the live nodes.',
      'It can follow the nodes and reload the load balancer.',
    ],
  },
  'clients/s3/cache': {
    imports: ['clients/s3'],
    purpose: ['A cache for applications, with a lifetime for each value.', 'It is a client of an ordinary bucket.'],
  },
  'clients/terminal': {
    imports: ['clients/s3'],
    purpose: [
      'The type of a command, and helpers for its terminal output.',
      'The commands themselves are in `cli` and `planner`.',
    ],
  },
  'store/disk': {
    imports: [],
    purpose: [
      'Files with defined durability.',
      'One driver uses the operating system; the other works in memory and simulates power loss.',
    ],
  },
  'store/rpc': {
    imports: [],
    purpose: [
      'Calls between the nodes of a site.',
      'It authenticates the nodes, and limits the memory that their calls can use.',
    ],
  },
  'store/kv': {
    imports: ['store/disk', 'store/rpc'],
    purpose: [
      'An ordered, transactional key-value store, with drivers for memory, SQLite, PostgreSQL and etcd.',
      'Its journal replicates SQLite to several volumes.',
    ],
  },
  'store/layout': {
    imports: [],
    purpose: ['Maps partitions to copysets, and plans how that map changes.', 'It does no I/O.'],
  },
  'store/catalog': {
    imports: ['store/kv', 'store/layout'],
    purpose: [
      'The records of buckets, versions, uploads, volumes and keys.',
      'The module also has the transactions that change them.',
    ],
  },
  'store/migrations': {
    imports: ['store/disk', 'store/kv', 'store/catalog'],
    purpose: [
      'Brings what earlier releases have stored into the current format.',
      'The other modules know only that format.',
    ],
  },
  'store/volume': {
    imports: ['clients/s3', 'clients/webhdfs', 'store/disk', 'store/rpc'],
    purpose: [
      'Stores immutable blocks on one disk or in one storage engine.',
      'It has drivers for memory, local files, S3 and HDFS.',
    ],
  },
  'store/replica': {
    imports: ['store/kv', 'store/layout', 'store/catalog', 'store/volume'],
    purpose: [
      'Keeps several copies of each block on different volumes.',
      'It writes them with a quorum, verifies reads, and repairs copies.',
    ],
  },
  'store/cache': {
    imports: [],
    purpose: [
      'Keeps hot blocks close to the readers.',
      'It has a cache in memory, and cache tiers in Redis and Memcached.',
    ],
  },
  'store/disk-cache': {
    imports: ['store/disk', 'store/volume', 'store/replica'],
    purpose: ['Keeps verified blocks on one disk, within a budget.', 'An edge uses it instead of volumes.'],
  },
  'store/access': {
    imports: ['store/kv', 'store/catalog'],
    purpose: ['Access keys and policies.', 'The module decides whether a request is allowed.'],
  },
  'store/object': {
    imports: ['store/kv', 'store/catalog', 'store/volume', 'store/replica', 'store/cache'],
    purpose: [
      'The object API: buckets, objects, versions and multipart uploads.',
      'It cuts objects into blocks and collects the blocks that are no longer used.',
    ],
  },
  'store/startup': {
    imports: [
      'clients/s3',
      'clients/webhdfs',
      'store/disk',
      'store/kv',
      'store/layout',
      'store/catalog',
      'store/migrations',
      'store/volume',
      'store/replica',
      'store/cache',
      'store/access',
      'store/object',
    ],
    purpose: [
      'Opens the data directory, the volumes and the catalog, and selects their drivers.',
      'It connects them to the object API.',
    ],
  },
  'store/maintenance': {
    imports: [
      'store/kv',
      'store/layout',
      'store/catalog',
      'store/volume',
      'store/replica',
      'store/object',
      'store/startup',
    ],
    purpose: [
      'The background work that keeps data safe.',
      'It watches volumes, repairs and scrubs copies, and schedules garbage collection.',
    ],
  },
  'store/cluster': {
    imports: [
      'store/rpc',
      'store/kv',
      'store/layout',
      'store/catalog',
      'store/volume',
      'store/replica',
      'store/access',
      'store/object',
      'store/startup',
      'store/maintenance',
    ],
    purpose: [
      'Makes several processes the nodes of one site.',
      'It tracks who is a member, who owns each volume, and who runs the jobs that are needed only once.',
    ],
  },
  'store/managed-etcd': {
    imports: [
      'store/disk',
      'store/rpc',
      'store/kv',
      'store/catalog',
      'store/volume',
      'store/access',
      'store/startup',
      'store/cluster',
    ],
    purpose: [
      'Runs etcd for a site that has no external database.',
      'It creates the site, admits nodes, and keeps the members of etcd running.',
    ],
  },
  'store/admin': {
    imports: [
      'store/kv',
      'store/layout',
      'store/catalog',
      'store/volume',
      'store/replica',
      'store/cache',
      'store/access',
      'store/object',
      'store/startup',
      'store/maintenance',
      'store/cluster',
      'store/managed-etcd',
    ],
    purpose: [
      'What operators can ask of a store: its status, and changes to volumes, nodes, buckets and keys.',
      'Features add their own operations through one contract.',
    ],
  },
  'store/runtime': {
    imports: [
      'store/disk',
      'store/rpc',
      'store/kv',
      'store/catalog',
      'store/migrations',
      'store/volume',
      'store/cache',
      'store/access',
      'store/object',
      'store/startup',
      'store/maintenance',
      'store/cluster',
      'store/managed-etcd',
      'store/admin',
    ],
    purpose: [
      'Opens a store and starts its background work, in the right order.',
      'A server uses it instead of connecting the other modules itself.',
    ],
  },
  'store/offline': {
    imports: [
      'store/disk',
      'store/kv',
      'store/catalog',
      'store/volume',
      'store/access',
      'store/startup',
      'store/managed-etcd',
      'store/runtime',
    ],
    purpose: [
      'Examines, repairs and sets up a store from outside its process, usually while it is stopped.',
      'Its operations return data, which the commands print.',
    ],
  },
  'api/openid': {
    imports: ['store/access'],
    purpose: [
      'Talks to OpenID providers, and verifies their tokens.',
      'STS and the single sign-on of the console load it when they need it.',
    ],
  },
  'api/s3': {
    imports: ['store/replica', 'store/access', 'store/object', 'api/openid'],
    purpose: ['The S3 API on top of the object API.', 'It includes the HTTP server that serves it.'],
  },
  'api/admin': {
    imports: ['store/catalog', 'store/access', 'store/admin', 'api/s3'],
    purpose: [
      'Serves the admin API over HTTP, and authorizes its calls.',
      '`store/admin` and the features implement the operations.',
    ],
  },
  'api/console': {
    imports: [
      'clients/s3',
      'store/kv',
      'store/catalog',
      'store/access',
      'store/object',
      'api/openid',
      'api/s3',
      'api/admin',
    ],
    purpose: [
      'Serves the web console: its files, its sessions, and the requests that it makes for its users.',
      'The pages are a workspace beside `src/`.',
    ],
  },
  'features/hub': {
    imports: ['clients/hub', 'store/catalog', 'store/access', 'store/object', 'store/startup', 'api/s3', 'store/admin'],
    purpose: ['The Hugging Face Hub API on top of the object API.', 'The port of the S3 API serves it below `/_hf/`.'],
  },
  'features/sites': {
    imports: [
      'store/kv',
      'store/catalog',
      'store/replica',
      'store/access',
      'store/object',
      'store/startup',
      'store/maintenance',
      'store/cluster',
      'store/rpc',
      'store/volume',
      'store/admin',
      'api/s3',
    ],
    purpose: [
      'Connects sites to a group, and replicates buckets between them.',
      'It knows how far each replica has come.',
    ],
  },
  'features/edge': {
    imports: [
      'store/disk',
      'store/rpc',
      'store/kv',
      'store/catalog',
      'store/volume',
      'store/replica',
      'store/disk-cache',
      'store/access',
      'store/object',
      'store/admin',
      'api/s3',
      'features/sites',
    ],
    purpose: [
      'An edge caches some buckets of a site on a disk, and serves them even while the site cannot be reached.',
      'The module also has the side of the site, which answers its edges.',
    ],
  },
  'features/backup': {
    imports: [
      'clients/s3',
      'clients/webhdfs',
      'store/disk',
      'store/kv',
      'store/catalog',
      'store/replica',
      'store/access',
      'store/object',
      'store/maintenance',
      'store/startup',
      'store/migrations',
      'store/volume',
      'store/admin',
    ],
    purpose: [
      'Writes encrypted, incremental snapshots of a store to a directory, an S3 service or HDFS.',
      'It also verifies, prunes and restores them.',
    ],
  },
  'features/events': {
    imports: ['store/kv', 'store/catalog', 'store/startup', 'store/admin'],
    purpose: ['Sends the events of buckets to webhooks, at least once.', 'It limits how many of them wait.'],
  },
  'features/targets': {
    imports: [
      'clients/s3',
      'clients/webhdfs',
      'clients/transfer',
      'store/kv',
      'store/catalog',
      'store/access',
      'store/object',
      'store/startup',
      'store/admin',
    ],
    purpose: [
      'Copies buckets continuously to S3 services, HDFS and directories, as plain objects.',
      'It knows how far each copy has come, and which objects it has written.',
    ],
  },
  'features/checkpoints': {
    imports: ['clients/terminal', 'store/kv', 'store/catalog', 'store/object', 'store/maintenance', 'store/admin'],
    purpose: [
      'Records which checkpoints a training job has committed, and tells it from which one to resume.',
      'It deletes old checkpoints when newer ones are intact and durable.',
    ],
  },
  'features/forks': {
    imports: ['store/kv', 'store/catalog', 'store/object', 'store/maintenance', 'store/admin'],
    purpose: [
      'Creates a bucket with the objects that another one had at one moment, without copying their data.',
      'It also removes read-only forks.',
    ],
  },
  'server/options': {
    imports: [
      'store/startup',
      'api/openid',
      'api/s3',
      'api/admin',
      'features/hub',
      'features/sites',
      'features/edge',
      'features/backup',
      'features/events',
    ],
    purpose: [
      'Assembles the options of a server from the `options.ts` of each module.',
      'It knows which of them the nodes of a site share.',
    ],
  },
  server: {
    imports: [
      'clients/s3',
      'clients/webhdfs',
      'clients/balancer',
      'store/disk',
      'store/rpc',
      'store/catalog',
      'store/volume',
      'store/replica',
      'store/access',
      'store/object',
      'store/startup',
      'store/cluster',
      'store/managed-etcd',
      'store/runtime',
      'store/offline',
      'api/openid',
      'api/s3',
      'store/admin',
      'api/admin',
      'api/console',
      'features/hub',
      'features/sites',
      'features/edge',
      'features/backup',
      'features/events',
      'features/targets',
      'features/checkpoints',
      'features/forks',
      'server/options',
    ],
    purpose: ['Starts and stops one process.', 'It owns the listeners, the data threads and monitoring.'],
  },
  'server/library': {
    imports: ['clients/admin', 'store/startup', 'server', 'server/options'],
    purpose: [
      'What programs import from the npm package.',
      'It starts a store inside their process, usually for a test, and exports the admin client.',
    ],
  },
  planner: {
    imports: ['clients/terminal'],
    purpose: ['The capacity planner, a workspace beside `src/`.', 'The command line loads it for `copyset plan`.'],
  },
  console: {
    imports: ['clients/terminal'],
    purpose: [
      'The web console, a workspace beside `src/`.',
      'It runs in the browser, and calls the admin API and the S3 API.',
    ],
  },
  'cli/common': {
    imports: ['clients/s3', 'clients/transfer', 'clients/admin', 'clients/terminal'],
    purpose: [
      'What the two kinds of commands share.',
      'It connects to a store, reads arguments, and reports progress and errors.',
    ],
  },
  'cli/client/scheduling': {
    imports: [],
    purpose: [
      'Brings jobs to their data, as a client of the admin API.',
      'It assigns files to workers, and has the scheduler extender for Kubernetes.',
    ],
  },
  'cli/client': {
    imports: [
      'clients/s3',
      'clients/webhdfs',
      'clients/transfer',
      'clients/hub',
      'clients/admin',
      'clients/balancer',
      'clients/s3/cache',
      'clients/terminal',
      'cli/common',
      'cli/client/scheduling',
    ],
    purpose: [
      'The everyday commands, such as `cp`, `status` and `volume add`.',
      'They call the S3 API and the admin API, and load nothing of the server.',
    ],
  },
  'cli/server/doctor': {
    imports: [
      'store/offline',
      'clients/hub',
      'api/s3',
      'store/admin',
      'api/admin',
      'features/hub',
      'server',
      'server/options',
    ],
    purpose: [
      'The program behind `copyset doctor` and `copyset catalog recover`.',
      'It checks a machine and its configuration, says how to fix what is wrong, and writes bug reports.',
    ],
  },
  'cli/server': {
    imports: [
      'store/offline',
      'clients/admin',
      'clients/terminal',
      'store/startup',
      'store/managed-etcd',
      'api/s3',
      'features/backup',
      'server',
      'cli/common',
      'cli/server/doctor',
      'server/options',
    ],
    purpose: [
      'The commands that start, set up, examine or rescue a server, such as `serve` and `node join`.',
      'They work on its data directory, its keys and its backups.',
    ],
  },
  cli: {
    imports: ['clients/terminal', 'planner', 'cli/common', 'cli/client', 'cli/server', 'server/options'],
    purpose: ['The `copyset` command line.', 'It parses arguments, runs a command and reports its errors.'],
  },
};

/**
 * The layers of features/sites, from the top. Each imports only the layers after it. The feature's `start.ts` is above
 * them all, and its contracts and options are below them all.
 */
export const siteLayers: readonly string[] = [
  'start.ts',
  'admin',
  'requests',
  'link',
  'blocks',
  'roles',
  'protocol',
  'group',
  'replication.ts',
  'peers.ts',
  'options.ts',
];

/** These modules and all in clients/ work without a server. They import nothing else but `base` and `contracts`. */
export const clientModules: readonly string[] = [
  'planner',
  'console',
  'cli/common',
  'cli/client/scheduling',
  'cli/client',
];

/** The innermost module that contains `path`, which is relative to src/. */
export function moduleOf(path: string): string | undefined {
  const containing = Object.keys(modules).filter((module) => `${path}/`.startsWith(`${module}/`));
  return containing.sort((left, right) => right.length - left.length)[0];
}

/** The first part of `path`: one of the eight folders, or a workspace. */
export function folderOf(path: string): string {
  return path.split('/')[0] ?? '';
}
