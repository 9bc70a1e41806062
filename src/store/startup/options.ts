/** The options of the store: its volumes, caches, nodes, keys and maintenance. */
import {
  address,
  bytes,
  duration,
  integer,
  list,
  oneOf,
  path,
  splitList,
  type ValueType,
} from '../../base/config/value.ts';
import { printUrl } from '../../base/text/without-passwords.ts';
import { dayMs, MiB } from '../../base/units.ts';
import { initialVolumes } from '../../contracts/options/initial-volumes.ts';
import { scoped } from '../../contracts/options/scope.ts';
import { inTopic } from '../../contracts/options/topics.ts';
import { accessKeyId, catalogUrl, nodeName, secretKey } from '../../contracts/options/values.ts';

const cacheUrl: ValueType<string> = {
  form: 'redis://…|memcached://…',
  read: (text) => (/^(rediss?|memcached):\/\/([^@/?]*@)?[^@/?]+\/?(\?.*)?$/.test(text) ? text : undefined),
  print: printCacheUrl,
};

/** Comma-separated URLs. A URL can have several servers, which are comma-separated as well. */
const cacheUrls: ValueType<readonly string[]> = {
  form: `${cacheUrl.form},...`,
  read: (text) => {
    const urls = splitList(text, /^[a-z]+:\/\//);
    return urls.every((url) => cacheUrl.read(url) !== undefined) ? urls : undefined;
  },
  print: (urls) => urls.map(printCacheUrl).join(),
  repeats: true,
  rows: { main: 'url', fields: { url: cacheUrl }, of: (rows) => rows.map(({ url }) => url as string) },
};

/** Returns the URL without its user name, password and query parameters. */
export function printCacheUrl(url: string): string {
  return printUrl(url).replace(/\/?(\?.*)?$/s, '');
}

/** `status` shows the URL, so it must not contain a password. */
const transitUrl: ValueType<string> = {
  form: 'URL',
  advice: 'write the URL of the transit engine, such as https://vault.example.com:8200/v1/transit',
  read: (text) => (/^https?:\/\/[^/@?#\s]+\/v1\/[^@?#\s]+$/.test(text) && URL.canParse(text) ? text : undefined),
  print: String,
};

export const storeOptions = {
  ...inTopic('Access', {
    rootAccessKeyId: scoped('store').optional(
      accessKeyId,
      'access key id of the root user; by default a key is created at the first start',
    ),
    rootSecretKey: scoped('store').optional(secretKey, 'secret key of the root user; it is safer in a separate file'),
    rootSecretKeyFile: scoped('store').optional(path, 'file with the secret key of the root user'),
  }),
  ...inTopic('Volumes', {
    volumes: scoped('machine').option(
      initialVolumes,
      4,
      'volumes to create at the first start: a number of directories in the data directory, or a list of paths',
    ),
    replicas: scoped('site').optional(
      integer(1, 5),
      'copies of every block (M) in new buckets; by default one per failure domain up to 3, and 3 in a new site',
    ),
    blockBytes: scoped('site').option(
      bytes(MiB, 128 * MiB),
      8 * MiB,
      'block size of buckets without their own setting',
    ),
  }),
  ...inTopic('Repair and garbage collection', {
    verifyReads: scoped('site').option(
      oneOf('window', 'always'),
      'window',
      'verify data on every read (`always`), or again after ten minutes while it stays in the page cache (`window`)',
    ),
    scrubPeriodMs: scoped('site').option(
      duration(60_000, 365 * dayMs),
      14 * dayMs,
      'time in which every copy and every catalog journal is read and verified once',
    ),
    collectPeriodMs: scoped('site').option(
      duration(100, 30 * dayMs),
      600_000,
      'pause between two garbage collections; they run more often while a volume is over 80 % full',
    ),
    keepDeletedMs: scoped('site').optional(
      duration(0, 30 * dayMs),
      'how long running downloads can still read deleted data; by default two hours, or less if space is short',
    ),
    lostAfterMs: scoped('site').option(
      duration(0, 30 * dayMs),
      5_000,
      'time until an offline volume is replaced; 10 minutes for `serve`, and at least one if it hangs or is remote',
    ),
    warnAfterMs: scoped('site').option(
      duration(1_000, dayMs),
      600_000,
      'how long a disk or node must stay slow to be reported; also the least time between two incidents of disk errors',
    ),
    autoDrain: scoped('site').option(
      oneOf('on', 'off'),
      'on',
      'drain a disk whose errors keep growing, if that is safe',
    ),
    nodeLostAfterMs: scoped('site').optional(
      duration(0, 30 * dayMs),
      'time until a node that is down is given up; by default 10 minutes, or lost-after if that is longer',
    ),
    repairRate: scoped('preset').optional(
      bytes(1024, 2 ** 40),
      'most bytes per second that repairs and drains write to one volume; by default they only yield to clients',
    ),
  }),
  ...inTopic('Memory and caches', {
    memoryBytes: scoped('machine').option(
      bytes(64 * MiB, 2 ** 40),
      512 * MiB,
      'memory limit for request bodies and blocks, including the memory cache',
    ),
    readAhead: scoped('preset').option(
      oneOf('on', 'off'),
      'on',
      'prefetch data for clients that read ranges in order or load safetensors files',
    ),
    cache: scoped('preset').option(
      cacheUrls,
      [],
      'cache tiers in Redis or Memcached in front of the volumes, in the order in which they are asked',
    ),
  }),
  ...inTopic('Nodes', {
    catalog: scoped('store').optional(
      catalogUrl,
      'database for the metadata, which the nodes of a site share; by default SQLite in the data directory',
    ),
    nodeName: scoped('machine').optional(
      nodeName,
      'name of this node in its site; by default the name it had before, or the host name',
    ),
    zone: scoped('machine').optional(
      nodeName,
      'zone of this node; the copies of a block are spread over zones, then racks, then nodes',
    ),
    rack: scoped('machine').optional(
      nodeName,
      'rack of this node; like the zone, it takes effect when every node with disks has one',
    ),
    nodeListen: scoped('machine').optional(
      address,
      'address that other nodes call; by default a free port on the network that leads to the catalog',
    ),
    nodeAddress: scoped('machine').optional(
      address,
      'address at which other nodes reach this one, if it differs because of NAT',
    ),
    nodePeers: scoped('machine').option(
      list(address),
      [],
      'the `node-address` of every node, for containers that form a site with its own etcd without `node init`',
    ),
    siteKey: scoped('store').optional(
      { ...secretKey, form: '32..128 characters' },
      'secret with which `node-peers` admit each other; it is used only until this node has joined',
    ),
    firstRootAccessKeyId: scoped('store').optional(
      accessKeyId,
      'access key id of the root user, used only when `node-peers` found a site',
    ),
    firstRootSecretKey: scoped('store').optional(secretKey, 'secret key for `first-root-access-key-id`'),
    encryptBlocks: scoped('site').option(
      oneOf('auto', 'on', 'off'),
      'on',
      'encrypt large blocks between nodes or members; `auto` does so only if the S3 API uses TLS',
    ),
  }),
  ...inTopic('Encryption', {
    masterKeyFile: scoped('file').optional(
      path,
      'file with the master key that encrypts objects; by default `master-key` in `dir`, which only `dev` creates',
    ),
    kmsUrl: scoped('site').optional(
      transitUrl,
      'transit engine of Vault or OpenBao that has the named keys for SSE-KMS',
    ),
    kmsTokenFile: scoped('file').optional(path, 'file with the token for `kms-url`; it is read again for every call'),
  }),
};

export type BlockEncryption = 'auto' | 'on' | 'off';

/** Whether a server wants large blocks encrypted. A connection is encrypted if either end wants that. */
export function encryptsBlocks(options: {
  readonly encryptBlocks?: BlockEncryption | undefined;
  readonly tls?: object | undefined;
}): boolean {
  const { encryptBlocks = storeOptions.encryptBlocks.default, tls } = options;
  return encryptBlocks === 'auto' ? tls !== undefined : encryptBlocks === 'on';
}
