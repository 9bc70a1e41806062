/**
 * Starts the S3 API over a store, which may be in this thread or in another one, and defines the messages between the
 * main thread and the data threads. Calls of the services use a separate message port.
 */
import type { MessagePort } from 'node:worker_threads';
import { bucketRules } from '../api/s3/bucket-rules.ts';
import type { Address, Certificate, HttpServer } from '../api/s3/http/http-server.ts';
import type { RequestRecord } from '../api/s3/http/request-record.ts';
import type { HubApi } from '../api/s3/hub-api.ts';
import type { S3Limits } from '../api/s3/limits.ts';
import type { S3Api, S3ApiOptions } from '../api/s3/s3-api.ts';
import { type S3Options, startS3 } from '../api/s3/server.ts';
import { present } from '../base/assert.ts';
import { systemClock } from '../base/clock.ts';
import type { AuditEntry, AuditQueue } from '../base/observe/audit.ts';
import { systemRandom } from '../base/random.ts';
import { type EdgeSecret, readerKeyOf, readerOf } from '../features/edge/reader-key.ts';
import { type ServedView, servedAgeMs } from '../features/edge/served-view.ts';
import type { MirrorClient, MirrorSettings } from '../features/hub/mirror/contract.ts';
import { type AccessKey, type Credentials, storeCredentials } from '../store/access/credentials.ts';
import type { Services } from './services.ts';
import { deserializeError, type SerializedError, serializeError } from './threads/messages.ts';

/** The settings that can change while the server runs. */
export type ServedAccount = {
  readonly accountId: string;
  /** The root key. An edge has none. */
  readonly key?: AccessKey | undefined;
  /** Only an edge has a view. */
  readonly view?: ServedView | undefined;
};

/** The settings that are the same in all threads. */
export type S3Settings = ServedAccount & {
  /** Set if this server is an edge, which knows only its own access key. */
  readonly edge?: (EdgeSecret & { readonly publicMaxAgeMs: number }) | undefined;
  readonly dataKey: Uint8Array | undefined;
  readonly domains: readonly string[];
  readonly trustedProxies?: readonly string[] | undefined;
  readonly region: string;
  readonly signatureV2: 'on' | 'off';
  readonly tls?: Certificate | undefined;
  readonly console?: S3Options['console'];
  readonly issuers?: S3Options['issuers'];
  readonly hubBuckets?: S3Options['hubBuckets'];
  /** Set if a bucket mirrors another hub. */
  readonly mirror?: MirrorSettings | undefined;
};

type ThreadOptions = Pick<S3Options, 'log' | 'audit' | 'listen' | 'waiting' | 'isReady' | 'limits'>;

export type StoreHttpServer = HttpServer & {
  /** Makes later requests use these settings. */
  setAccount(account: ServedAccount): void;
};

export async function startOnStore(
  services: Services,
  settings: S3Settings,
  threadOptions: ThreadOptions,
): Promise<StoreHttpServer> {
  const { api, setAccount } = apiOnStore(services, settings);
  return Object.assign(await startS3({ ...api, ...threadOptions }), { setAccount });
}

/** Loads the code of the hub, which most stores never need. */
export async function openHub(s3Api: S3Api, options: S3ApiOptions, mirror?: MirrorClient): Promise<HubApi> {
  return new (await import('../features/hub/hub.ts')).Hub(s3Api, options, mirror);
}

/** Returns the options of an S3 API on the store, and the function that changes its account. */
export function apiOnStore(
  services: Services,
  { key, accountId, view, edge, dataKey, mirror, ...settings }: S3Settings,
) {
  const credentialsOf = ({ key: root, accountId }: ServedAccount): Credentials => {
    if (edge === undefined) {
      const keys = present(services.keys, 'the keys of the site');
      return storeCredentials({ root: present(root, 'the root key'), accountId, dataKey, keys });
    }
    const reader = readerOf(edge, accountId);
    return { find: async (accessKeyId) => (accessKeyId === reader.accessKeyId ? reader : undefined) };
  };
  const open = (account: ServedAccount) => ({ ...account, credentials: credentialsOf(account) });
  let current = open({ key, accountId, view });
  const api: Omit<S3Options, 'log' | 'listen'> = {
    ...settings,
    ...bucketRules(services.store),
    services,
    credentials: { find: (accessKeyId, options) => current.credentials.find(accessKeyId, options) },
    accountId: () => current.accountId,
    edge: edge && {
      accessKeyId: readerKeyOf(edge).accessKeyId,
      publicMaxAgeMs: edge.publicMaxAgeMs,
      ageMsOf: (bucket) => current.view && servedAgeMs(current.view, bucket, systemClock),
    },
    clock: systemClock,
    random: systemRandom,
    openHub: (s3Api, options) =>
      openHub(s3Api, options, mirror && { ...mirror, ...present(services.mirror, 'the mirror') }),
  };
  const setAccount = (account: ServedAccount) => {
    current = open(account);
  };
  return { api, setAccount };
}

/** The configuration of a thread. */
export type ThreadTask = S3Settings & {
  readonly listen: Address;
  /** This thread's portion of the server's limits. */
  readonly limits: S3Limits;
  /** Shared memory with one Int32, which is the approximate number of this thread's requests that wait for memory. */
  readonly waiting: SharedArrayBuffer;
  /** Shared memory with one Int32, which is 1 while the server is not ready. */
  readonly notReady?: SharedArrayBuffer;
};

export type ThreadData = ThreadTask & {
  /** The port for calls of the services. */
  readonly store: MessagePort;
  /** The port for block connections between nodes. */
  readonly blocks: MessagePort;
  readonly auditsWrites: boolean;
};

export type ThreadCommand =
  /** Completes running requests and cancels the rest at the deadline. */
  | { readonly kind: 'drain'; readonly deadlineMs: number }
  | { readonly kind: 'auditGate'; readonly queue: string; readonly isFull: boolean }
  | { readonly kind: 'account'; readonly account: ServedAccount }
  | { readonly kind: 'certificate'; readonly certificate: Certificate };

export type ThreadReport =
  | { readonly kind: 'listening' }
  | { readonly kind: 'failed'; readonly error: SerializedError }
  | { readonly kind: 'answered'; readonly record: SerializedRecord }
  | { readonly kind: 'time'; readonly team: string; readonly ms: number }
  | { readonly kind: 'change'; readonly queue: AuditQueue; readonly entry: AuditEntry }
  | { readonly kind: 'note'; readonly entry: AuditEntry; readonly team: string | undefined }
  | { readonly kind: 'drained' };

type SerializedRecord = Omit<RequestRecord, 'error'> & { readonly error: SerializedError | undefined };

export function serializeRecord({ error, ...record }: RequestRecord): SerializedRecord {
  return { ...record, error: error && serializeError(error) };
}

export function deserializeRecord({ error, ...record }: SerializedRecord): RequestRecord {
  return { ...record, error: error && deserializeError(error) };
}
