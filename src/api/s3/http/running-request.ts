/** What an exchange and its handlers know about one request: who sent it, where it waits, and what the logs get. */

import type { Permit } from '../../../base/async/semaphore.ts';
import { assignRequestTo } from '../../../base/teams/current-team.ts';
import type { Requester } from '../../../base/teams/fair-shares.ts';
import { threadTime } from '../../../base/teams/thread-time.ts';
import { splitTarget } from '../../../contracts/s3/sigv4/canonical.ts';
import type { RequestId } from '../../../contracts/storage/ids.ts';
import { anonymous, type Identity, requesterOf } from '../../../store/access/credentials.ts';
import type { EdgeRoute } from '../edge-requests.ts';
import { toFailure } from '../errors.ts';
import type { Form } from '../form/form.ts';
import type { RepeatableBody } from '../repeatable-body.ts';
import type { RequestHead } from '../request.ts';
import type { Client } from '../trusted-proxies.ts';
import { Admission, type Queues } from './admission.ts';
import type { HttpDate } from './http-date.ts';
import type { HttpServerOptions } from './http-server.ts';
import { RequestAudit } from './request-audit.ts';
import type { Outcome, RequestRecord } from './request-record.ts';
import type { BodySink, Transport } from './transport.ts';

/** The settings and services that all requests of a server use. */
export type ExchangeContext = Omit<HttpServerOptions, 'listen'> & {
  readonly date: HttpDate;
  readonly queues: Queues;
  /** Whether the server is stopping. Each response is then the last on its connection. */
  readonly isDraining: () => boolean;
};

/** A request may hold this many bytes that do not count against the client's memory quota. */
export const uncountedBytes = 64 * 1024;

export class RunningRequest {
  readonly context: ExchangeContext;
  readonly transport: Transport;
  readonly admission: Admission;
  readonly id: RequestId;
  readonly head: RequestHead;
  readonly client: Client;
  readonly outcome: Outcome = { status: 0 };
  /** Undefined until the request is authorized. */
  requester: Requester | undefined;
  /** Undefined until the signature is verified or the request is authorized. */
  team: string | undefined;
  /** Set once the fields of a form upload have been read. */
  form: Form | undefined;
  /** The headers that an edge adds to its own reply, even if that is an error. */
  edgeHeaders: EdgeRoute['headers'];
  /** Set if an edge may still have to forward a body that it has read. */
  keptBody: RepeatableBody | undefined;
  /** The entries of a batch count these bytes in their own records. */
  readonly entryBytes = { received: 0, sent: 0 };
  readonly #startedAtMs: number;
  #audit: RequestAudit | undefined;
  #firstByteMs: number | undefined;

  constructor(context: ExchangeContext, transport: Transport, sink: BodySink | undefined) {
    const { head, tlsVersion } = transport;
    this.context = context;
    this.transport = transport;
    this.admission = new Admission(context, transport, sink);
    this.id = context.newRequestId();
    this.head = head.target.startsWith('/') ? head : { ...head, target: originForm(head.target) };
    const peer = { address: transport.remoteAddress, isSecure: context.tls !== undefined, tlsVersion };
    this.client = transport.client ?? context.s3Api.proxies.clientOf(peer, head.headers);
    this.#startedAtMs = context.clock.monotonicMs();
  }

  /** Waits until the verified sender may start, or rejects with `busy`. Returns undefined if it may start at once. */
  admit(identity: Identity, isUrgent = false): Promise<void> | undefined {
    const requester = requesterOf(identity, this.client.address);
    if (identity.kind !== 'anonymous') {
      this.outcome.accessKeyId = identity.accessKeyId;
      this.outcome.team = requester.team;
      this.team = requester.team;
    }
    this.transport.noteTeam?.(requester.team);
    assignRequestTo(this.team ?? requester.team, { isUrgent });
    this.transport.budget?.chargeTo(this.team ?? requester.team);
    const entering = this.admission.enter(requester, { isUrgent });
    if (isUrgent) return entering;
    return entering === undefined ? threadTime.waitToStart() : entering.then(() => threadTime.waitToStart());
  }

  /** A request that fails before it is verified waits as an anonymous one. It keeps its error if it gets no permit. */
  async admitFailure(): Promise<void> {
    // The sender of a forwarded request has queued it already, and holds a permit that all teams need.
    if (this.head.forwarded !== undefined && !this.admission.hasSender) return;
    await this.admission
      .enter(requesterOf(anonymous, this.client.address), { isUrgent: false })
      ?.catch(() => undefined);
  }

  /** Call this when the request is authorized. Its memory is charged to the result. */
  chargeTo(identity: Identity): Requester {
    const requester = requesterOf(identity, this.client.address);
    const { waitedMs } = this.admission;
    this.team = requester.team;
    this.requester = waitedMs === 0 ? requester : { ...requester, waitedMs };
    return this.requester;
  }

  /** Returns undefined if the server has no audit log. */
  openAudit(): RequestAudit | undefined {
    const { audit } = this.context;
    if (audit === undefined) return undefined;
    this.#audit ??= new RequestAudit(audit, {
      method: this.head.method,
      outcome: this.outcome,
      signal: this.transport.signal,
      record: () => this.record(),
      onWait: () => this.admission.stopCountingAsLoad(),
    });
    return this.#audit;
  }

  /** Call this when the work has ended, however it did. It may be called again. */
  endAudit(): void {
    this.#audit?.end();
  }

  /**
   * Waits for the memory for the next part of a reply that is sent in parts. Rejects with `busy` if that takes long.
   */
  holdPartOfReply(bytes: number, requester: Requester): Promise<Permit> {
    const { s3Api, limits } = this.context;
    const transfer = { requester, signal: this.transport.signal, link: this.admission.link };
    return s3Api.holdResponse(bytes > uncountedBytes ? bytes : 0, transfer, limits.maxWaitMs);
  }

  noteFirstByte(): void {
    this.#firstByteMs ??= this.context.clock.monotonicMs() - this.#startedAtMs;
  }

  /** Returns what is known about the request so far. */
  record(): RequestRecord {
    const { head, outcome } = this;
    const { operation, accessKeyId, reply, status, error } = outcome;
    const { s3Api, clock } = this.context;
    const { target, action } = outcome.action === undefined ? s3Api.authorizer.describe(head) : outcome;
    return {
      requestId: this.id,
      method: head.method,
      path: splitTarget(head.target).path,
      target,
      copySource: outcome.copySource ?? s3Api.authorizer.describeSource(head),
      versionId: outcome.versionId ?? reply?.headers['x-amz-version-id'],
      objects: reply?.objects,
      access: outcome.access,
      isAudited: this.#audit?.isRecorded,
      remoteAddress: this.client.address,
      forwardedTo: outcome.forwardedTo,
      // Only a `SlowDown` response has the header Retry-After.
      isRefusedThere: outcome.forwardedTo !== undefined && reply?.headers['retry-after'] !== undefined,
      forwardedBy: head.forwarded?.site,
      accessKeyId: accessKeyId ?? s3Api.unverifiedKey(head),
      team: this.requester?.team ?? outcome.team,
      delayMs: this.admission.delayMs,
      action,
      operation,
      status,
      error,
      code: error && toFailure(error).code,
      receivedBytes: Math.max(0, this.transport.receivedBytes - this.entryBytes.received),
      sentBytes: this.transport.sentBytes - this.entryBytes.sent,
      durationMs: clock.monotonicMs() - this.#startedAtMs,
      firstByteMs: this.#firstByteMs,
    };
  }
}

/**
 * Reduces an absolute URL to its path and query. Clients that use a proxy send such a URL as the request target, and
 * servers must accept it (RFC 9112, section 3.2.2). The host can be dropped, because the Host header repeats it.
 */
function originForm(target: string): string {
  const [, rest] = /^https?:\/\/[^/?]*(.*)$/is.exec(target) ?? [];
  if (rest === undefined) return target;
  return rest.startsWith('/') ? rest : `/${rest}`;
}
