/**
 * Assembles the contracts through which requests reach a site. An edge has its own; see features/edge/edge-store.ts.
 */

import type { S3Services } from '../api/s3/services.ts';
import { checkpointCalls } from '../features/checkpoints/questions.ts';
import type { MirrorService } from '../features/hub/mirror/contract.ts';
import type { Mirror } from '../features/hub/mirror/mirror.ts';
import type { Sites } from '../features/sites/admin/dependencies.ts';
import { catalogKeys, type KeyStore } from '../store/access/credentials.ts';
import type { ObjectContext } from '../store/object/context.ts';
import { createObjectStore } from '../store/object/object-store.ts';
import type { Storage } from '../store/startup/storage.ts';

/** Everything that a data thread may call in the main thread. */
export type Services = S3Services & {
  /** An edge knows only its own access key, so it has none. */
  readonly keys?: KeyStore | undefined;
  /** Set if a bucket mirrors another hub. */
  readonly mirror?: MirrorService | undefined;
};

/** The services of a site that knows of no other sites. */
export function localServices(context: ObjectContext) {
  return {
    store: createObjectStore(context),
    checkpoints: checkpointCalls(context),
    limitCalls: context.teamLimiter.calls,
    keys: catalogKeys(context.kv),
  } satisfies Services;
}

export type ServiceSources = {
  readonly storage: Pick<Storage, 'context' | 'clientKv'>;
  readonly sites: Pick<Sites, 'forward' | 'replication'>;
  readonly mirror?: Mirror | undefined;
};

/**
 * The services for the S3 API, the admin API, the console and the hub. Their calls wait for other sites if necessary.
 */
export function servicesOf({ storage, sites, mirror }: ServiceSources, { canForward = true } = {}): Services {
  const { replication } = sites;
  const local = localServices({ ...storage.context, kv: storage.clientKv });
  return {
    store: replication.guard(local.store),
    checkpoints: replication.guardCheckpoints(local.checkpoints),
    keys: replication.guardKeys(local.keys),
    limitCalls: local.limitCalls,
    forwarder: canForward ? { forward: sites.forward } : undefined,
    mirror: mirror && { askMirror: (message, options) => mirror.answer(message, options) },
  };
}
