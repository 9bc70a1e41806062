/**
 * Sends the requests of simulated clients from a replica to the home, through src/features/sites/requests/forward.ts.
 * The S3 API is left out: a request carries only a number, with which the home finds the work that it stands for.
 */

import type { Forward } from '../../../src/api/s3/forwarded-request.ts';
import type { CallOptions } from '../../../src/base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../../src/base/errors.ts';
import type { Replication } from '../../../src/features/sites/replication.ts';
import { forwardToHomes } from '../../../src/features/sites/requests/forward.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { bucket } from '../sites/world.ts';
import type { Group } from './group.ts';
import type { Request } from './risks.ts';

export type Work = (store: ObjectStore, options: CallOptions) => Promise<unknown>;

/** `onArrival` is called when the request has reached the home. */
export type Errand = {
  readonly request: Request;
  readonly work: Work;
  readonly isRead: boolean;
  readonly maxMs: number;
  readonly onArrival: () => void;
};

type Sent = Errand & { outcome?: Promise<unknown> };

const head = { method: 'PUT', target: '/', headers: [], domains: [], clientAddress: '::1', isSecure: false };
async function* noBody(): AsyncGenerator<never> {}

export class Forwarding {
  readonly #group: Group;
  readonly #sent = new Map<string, Sent>();
  #count = 0;

  constructor(group: Group) {
    this.#group = group;
    for (const site of group.world.sites.values()) site.serveForwarded = this.#serve;
  }

  /** Resolves or rejects as the work has done in the site of the request. */
  async forward(from: string, errand: Errand): Promise<void> {
    const { world } = this.#group;
    const { request, isRead, maxMs } = errand;
    const requestId = String(this.#count++);
    const sent: Sent = { ...errand };
    const send = async ({ awaitForwarded, flush }: Replication, { signal }: CallOptions) => {
      const forward = forwardToHomes({ peers: world.network.peersOf(world.site(from)), awaitForwarded, flush });
      const changes = isRead ? {} : { changes: bucket, changedKey: request.key || undefined };
      const reply = await forward({ ...head, site: request.site, requestId }, noBody(), { ...changes, signal });
      await Array.fromAsync(reply.body);
      if (reply.status === 503) throw new CopysetError('site.unreachable', `site ${request.site} has answered 503`);
    };
    this.#sent.set(requestId, sent);
    try {
      await this.#group.call(from, send, maxMs);
    } finally {
      this.#sent.delete(requestId);
      await sent.outcome?.catch((error: unknown) => {
        if (!isCopysetError(error) || error.code === 'bug') throw error;
      });
    }
    await sent.outcome;
  }

  /** The real connections never deliver a request twice, so a duplicate gets 503. */
  readonly #serve: Forward = async ({ requestId }) => {
    const sent = this.#sent.get(requestId);
    const reply = (status: number) => ({ status, headers: { 'content-length': '0' }, body: noBody() });
    if (sent === undefined || sent.outcome !== undefined) return reply(503);
    sent.onArrival();
    sent.outcome = this.#group.send(sent.request, sent.work, sent.maxMs);
    return reply(await sent.outcome.then(() => 200, statusOf));
  };
}

function statusOf(error: unknown): number {
  if (isCopysetError(error, 'precondition_failed')) return 412;
  return isCopysetError(error, 'not_found') ? 404 : 503;
}
