/** Says which options of a server belong to its site, and which to its machine. */
import type { Option } from '../../base/config/option.ts';
import { keyOf, options } from '../../base/config/options.ts';
import { type ServerValues, serverOptionNames } from './table.ts';

/**
 * - `site`: a joining node inherits it, and `status` warns if nodes differ.
 * - `file`: the same, but it names a file that each machine must have. The paths may differ.
 * - `preset`: a joining node inherits it, but nodes may differ.
 * - `store`: it identifies or creates the store. A joining node gets that with its admission.
 * - `machine`: each node has its own.
 */
type Scope = 'site' | 'file' | 'preset' | 'store' | 'machine';

export const scopes: Readonly<Record<keyof ServerValues, Scope>> = {
  dir: 'machine',
  catalog: 'store',
  nodeName: 'machine',
  zone: 'machine',
  rack: 'machine',
  machine: 'machine',
  nodeListen: 'machine',
  nodeAddress: 'machine',
  nodePeers: 'machine',
  siteKey: 'store',
  firstRootAccessKeyId: 'store',
  firstRootSecretKey: 'store',
  encryptBlocks: 'site',
  siteListen: 'machine',
  siteAddress: 'machine',
  arbiter: 'site',
  maxLogChanges: 'site',
  maxLogBytes: 'site',
  keepTombstonesMs: 'site',
  undoWindowMs: 'site',
  massDeletePercent: 'site',
  siteVerifyPeriodMs: 'site',
  differences: 'preset',
  cache: 'preset',
  listen: 'machine',
  threads: 'machine',
  verifyReads: 'site',
  readAhead: 'preset',
  adminListen: 'machine',
  console: 'preset',
  consoleUrl: 'machine',
  s3Url: 'preset',
  oidcIssuer: 'site',
  oidcClientId: 'site',
  oidcClientSecretFile: 'file',
  oidcScopes: 'site',
  oidcCa: 'file',
  kubernetesAccessDir: 'machine',
  kubernetesUrl: 'machine',
  metricsListen: 'machine',
  hostDomains: 'site',
  trustedProxies: 'site',
  balancerWeight: 'machine',
  balancerHost: 'machine',
  region: 'site',
  signatureV2: 'site',
  tls: 'site',
  tlsNames: 'preset',
  tlsCert: 'file',
  tlsKey: 'file',
  tlsClientCa: 'file',
  adminTlsCert: 'machine',
  adminTlsKey: 'machine',
  allowedDirectories: 'machine',
  volumes: 'machine',
  replicas: 'site',
  buckets: 'machine',
  blockBytes: 'site',
  memoryBytes: 'machine',
  scrubPeriodMs: 'site',
  collectPeriodMs: 'site',
  catalogCopyPeriodMs: 'site',
  keepDeletedMs: 'site',
  lostAfterMs: 'site',
  warnAfterMs: 'site',
  autoDrain: 'site',
  nodeLostAfterMs: 'site',
  repairRate: 'preset',
  masterKeyFile: 'file',
  kmsUrl: 'site',
  kmsTokenFile: 'file',
  backupUrl: 'site',
  backupKeyFile: 'file',
  backupExclude: 'site',
  backupSchedule: 'site',
  backupKeepAllMs: 'site',
  backupKeepDaily: 'site',
  backupKeepWeekly: 'site',
  drillSchedule: 'site',
  webhooks: 'site',
  webhookSecrets: 'file',
  maxWaitingEvents: 'site',
  hubUpstream: 'site',
  hubTokenFile: 'file',
  hubTokenNamespaces: 'site',
  hubApi: 'site',
  hubApiBuckets: 'site',
  hubBucket: 'site',
  hubRepositories: 'site',
  hubRefreshMs: 'site',
  drainTimeoutMs: 'preset',
  rootAccessKeyId: 'store',
  rootSecretKey: 'store',
  rootSecretKeyFile: 'store',
  logLevel: 'machine',
  auditWrites: 'site',
};

/** The values of the inherited options, with absolute paths. URLs among them can contain passwords. */
export type InheritedValues = Partial<ServerValues>;

/** The options that must be equal, by their keys in a configuration file. The texts contain no secrets. */
export type ComparedSettings = Readonly<Record<string, string>>;

export const notSet = 'not set';

export const inheritedNames = serverOptionNames.filter((name) => ['site', 'file', 'preset'].includes(scopes[name]));

export function filesAmong(values: InheritedValues): InheritedValues {
  return Object.fromEntries(inheritedNames.flatMap((name) => (scopes[name] === 'file' ? [[name, values[name]]] : [])));
}

export function comparedSettings(values: InheritedValues): ComparedSettings {
  // The master key also has a default place, so `status` compares the keys themselves.
  const names = inheritedNames.filter((name) => scopes[name] !== 'preset' && name !== 'masterKeyFile');
  return Object.fromEntries(names.map((name) => [keyOf(name), textOf(name, values[name]) || notSet]));
}

/**
 * The query of a URL is left out, because it can have a secret, or a path on one machine. The endpoint of the backups
 * stays, because it says where they are.
 */
function textOf(name: keyof ServerValues, value: unknown): string {
  if (value === undefined) return '';
  if (scopes[name] === 'file') return 'set';
  const { type }: Option = options[name];
  if (Array.isArray(value))
    return value
      .map((item) => type.print([item]))
      .sort()
      .join();
  const text = type.print(value);
  if (!text.includes('://')) return text;
  const endpoint = name === 'backupUrl' ? URL.parse(URL.parse(text)?.searchParams.get('endpoint') ?? '') : null;
  return text.replace(/\?.*/, '') + (endpoint === null ? '' : `?endpoint=${endpoint.origin}`);
}
