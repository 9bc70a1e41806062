/** Which folders of src/ may use drivers, I/O, the clock and the environment. `npm run check` enforces this. */

/** These modules select drivers. Others may import only the types of a driver. */
export const driverUsers: readonly string[] = ['storage', 'edge', 'backup', 'server', 'doctor'];

/** Only `driverUsers` and tests may import the code in these folders. */
export const driverFolders: readonly string[] = [
  'disk/os',
  'disk/memory',
  'kv/memory',
  'kv/sqlite',
  'kv/etcd',
  'kv/postgres',
  'kv/journal',
  'kv/socket',
  'volume/memory',
  'volume/file',
  'volume/s3',
  'volume/hdfs',
  'cache/redis',
  'cache/memcached',
];

/** Only these folders may import node:* modules. */
export const ioFolders: readonly string[] = [
  'base',
  'disk/os',
  'rpc',
  'kv/sqlite',
  'kv/etcd',
  'kv/postgres',
  'cache/connection.ts',
  'replica/layout-planner.ts',
  'replica/layout-planner-main.ts',
  's3',
  'sigv4',
  's3-client',
  'webhdfs',
  'hub/git-ignore.ts',
  'transfer',
  'admin',
  'balancer',
  'config',
  'encryption',
  'storage',
  'cluster',
  'site/wire',
  'events/webhook.ts',
  'targets/places',
  'backup',
  'console-server',
  'server',
  'doctor',
  'cache-client',
  'library',
  'command',
  'cli',
  'planner',
  'console/build.ts',
];

/**
 * Only these files and the browser's code may read the system clock and random numbers. Everything else gets a Clock
 * and a Random.
 */
export const clockFiles: readonly string[] = ['base/clock.ts', 'base/random.ts', 'console'];

/** Only these folders may read process.env. */
export const environmentFolders: readonly string[] = [
  'config',
  'storage',
  'server',
  'command',
  'cli',
  'console/build.ts',
];
