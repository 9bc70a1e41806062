/**
 * Takes each entry of a batch through the steps of a single request: limits, authorization, audit, operation and logs.
 */
import { present } from '../../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../../base/async/abort.ts';
import type { Permit } from '../../../../base/async/semaphore.ts';
import { Steps } from '../../../../base/async/steps.ts';
import { emptyBytes } from '../../../../base/bytes.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../../base/errors.ts';
import type { ByteSink, ByteSource } from '../../../../base/streams/byte-source.ts';
import { KiB } from '../../../../base/units.ts';
import { checkKey, maxKeyBytes } from '../../../../contracts/s3/names.ts';
import type { AuthorizedRequest, EntryAuthorizer } from '../../authorizer.ts';
import type { Answer, Entry, EntryRunner } from '../../batch/contract.ts';
import { entryHeads } from '../../batch/entries.ts';
import { planInsteadOf } from '../../edge-requests.ts';
import { s3Error, toFailure } from '../../errors.ts';
import { actionOf, type Reply } from '../../operation.ts';
import type { ObjectTarget, Query, RequestHead } from '../../request.ts';
import type { IncomingBody } from '../../s3-api.ts';
import type { Hold } from '../../transfer-memory.ts';
import { RequestAudit } from '../request-audit.ts';
import type { Outcome, RequestRecord } from '../request-record.ts';
import type { RunningRequest } from '../running-request.ts';

/** The sender's key and the rules of buckets are read again after this time, so that a change reaches a long batch. */
const rulesLifetimeMs = 50;
const noQuery: Query = new Map();
/** The signature covers the body of the batch, which has been verified. */
const verifiedMode = { kind: 'unsigned' } as const;

export class BatchRunner implements EntryRunner<Reply> {
  readonly planOf: EntryRunner<Reply>['planOf'];
  readonly #request: RunningRequest;
  readonly #batch: AuthorizedRequest;
  readonly #incoming: IncomingBody;
  readonly #bucket: string;
  readonly #kind: { readonly name: string; readonly method: string };
  readonly #headOf: (entry: Entry) => RequestHead;
  /** What the records of all entries have in common. */
  readonly #record: RequestRecord;
  readonly #steps = new Steps();
  #rules: { readonly authorizer: Promise<EntryAuthorizer>; untilMs: number } | undefined;
  #paid: Promise<void> = Promise.resolve();

  constructor(request: RunningRequest, batch: AuthorizedRequest, incoming: IncomingBody) {
    this.#request = request;
    this.#batch = batch;
    this.#incoming = incoming;
    this.#bucket = batch.target.level === 'service' ? '' : batch.target.bucket;
    this.#kind = present(batch.operation.batchOf, 'the operation of the entries');
    this.#headOf = entryHeads(batch.head, this.#kind.method, request.context.limits);
    this.#record = { ...request.record(), method: this.#kind.method, delayMs: 0 };
    this.planOf = batch.head.forwarded?.acceptsPlan ? ({ body }) => planInsteadOf(body, batch.head) : undefined;
  }

  async run(entry: Entry): Promise<Answer<Reply>> {
    const running = this.#begin(entry);
    const { context } = this.#request;
    const isWrite = this.#kind.method === 'PUT';
    try {
      if (this.#incoming.requester.limits?.requests !== undefined) await this.#pay();
      using _place = isWrite ? await context.queues.batchWrites.acquire(1, this.#incoming) : undefined;
      if (this.#steps.isPauseDue()) await this.#steps.pause();
      throwIfAborted(this.#incoming.signal);
      const request = this.#requestOf(entry);
      if (this.#kind.name === 'CopyObject')
        running.outcome.copySource = context.s3Api.authorizer.describeSource(request.head);
      const authorized = this.#checkRoute(await (await this.#authorizer())(request));
      running.outcome.operation = authorized.operation.name;
      const audit = isWrite ? running.openAudit() : undefined;
      const auditWait = audit?.begin();
      if (auditWait !== undefined) await auditWait;
      const source = new Content(entry.content ?? emptyBytes, this.#steps);
      const reply = await context.s3Api.serve(
        { ...authorized, mode: verifiedMode },
        { ...this.#incoming, audit, source },
      );
      running.succeed(reply.body.kind === 'late' ? await reply.body.reply : reply);
    } catch (error) {
      running.fail(error);
    }
    return running;
  }

  refuse(entry: Entry, error: CopysetError): Answer<Reply> {
    const running = this.#begin(entry);
    running.fail(error);
    return running;
  }

  async requireHere(entries: readonly Entry[]): Promise<void> {
    if (this.#batch.isAtReplica !== true) return;
    for (const entry of entries) {
      if (this.#steps.isPauseDue()) await this.#steps.pause(this.#incoming);
      try {
        this.#checkRoute(await (await this.#authorizer())(this.#requestOf(entry)));
      } catch (error) {
        // The entry gets any other error again when it runs.
        if (isCopysetError(error, 'site.not_home') && error.details.home !== undefined) throw error;
      }
    }
  }

  holdArchive(maxBytes: number): Hold {
    return this.#request.context.s3Api.holdArchive(maxBytes, this.#incoming);
  }

  async holdReply(bytes: number): Promise<Permit> {
    return await this.#request.holdPartOfReply(bytes, this.#incoming.requester);
  }

  payForUnpacked(bytes: number): Promise<void> {
    return this.#request.admission.payForUnsent(bytes);
  }

  #begin({ key, versionId, content }: Entry): RunningEntry {
    // The key has not been checked yet.
    const target = { level: 'object', bucket: this.#bucket, key: key.slice(0, maxKeyBytes) } as const;
    const action = actionOf(this.#batch.operation, queryOf(versionId));
    const outcome = { status: 0, target, action, versionId: versionId?.slice(0, 64), team: this.#request.outcome.team };
    return new RunningEntry(this.#request, { key, outcome, shared: this.#record, bytes: content?.byteLength ?? 0 });
  }

  #requestOf(entry: Entry): { readonly head: RequestHead; readonly query: Query; readonly target: ObjectTarget } {
    const { key, versionId } = entry;
    checkKey(key);
    return {
      head: this.#headOf(entry),
      query: queryOf(versionId),
      target: { level: 'object', bucket: this.#bucket, key },
    };
  }

  /** Without this check, a copy that lacks its source would replace its target with an empty object. */
  #checkRoute(routed: Awaited<ReturnType<EntryAuthorizer>>): AuthorizedRequest {
    const [{ name }, found] = [this.#kind, routed.operation.name];
    if (found !== name)
      throw s3Error('InvalidRequest', `The headers of this entry select ${found}, but the batch is one of ${name}`);
    if (!('destination' in routed)) return routed;
    const home = routed.destination.site;
    throw new CopysetError('site.not_home', `Only site ${home} can serve this entry; try again`, { details: { home } });
  }

  #authorizer(): Promise<EntryAuthorizer> {
    const { s3Api, clock } = this.#request.context;
    const nowMs = clock.monotonicMs();
    if (this.#rules === undefined || nowMs > this.#rules.untilMs)
      this.#rules = {
        authorizer: s3Api.authorizer.forEntries(this.#batch, this.#incoming),
        untilMs: nowMs + rulesLifetimeMs,
      };
    return this.#rules.authorizer;
  }

  /**
   * The entries pay one after the other, so that the team's single requests wait behind only one of them. Only a
   * download sends something meanwhile. The client of any other batch would give up, so its last entries are refused.
   */
  #pay(): Promise<void> {
    const { admission, context } = this.#request;
    this.#paid = this.#paid.then(() => {
      if (this.#kind.method === 'GET' || admission.entryWaitMs < context.limits.maxWaitMs)
        return admission.payForEntry();
      throw new CopysetError('busy', "the batch has waited too long for its team's limit on requests");
    });
    return this.#paid;
  }
}

function queryOf(versionId: string | undefined): Query {
  return versionId === undefined ? noQuery : new Map([['versionId', versionId]]);
}

type EntryFacts = {
  readonly key: string;
  readonly outcome: Outcome;
  readonly shared: RequestRecord;
  /** The size of the entry's content in the request. */
  readonly bytes: number;
};

class RunningEntry implements Answer<Reply> {
  readonly key: string;
  readonly outcome: Outcome;
  reply: Reply | undefined;
  error: CopysetError | undefined;
  readonly #request: RunningRequest;
  readonly #facts: EntryFacts;
  readonly #startedAtMs: number;
  #firstByteMs: number | undefined;
  #audit: RequestAudit | undefined;

  constructor(request: RunningRequest, facts: EntryFacts) {
    this.key = facts.key;
    this.outcome = facts.outcome;
    this.#request = request;
    this.#facts = facts;
    this.#startedAtMs = request.context.clock.monotonicMs();
  }

  openAudit(): RequestAudit | undefined {
    const { context, transport, admission } = this.#request;
    this.#audit =
      context.audit &&
      new RequestAudit(context.audit, {
        method: this.#facts.shared.method,
        outcome: this.outcome,
        signal: transport.signal,
        record: () => this.#record(0),
        onWait: () => admission.stopCountingAsLoad(),
      });
    return this.#audit;
  }

  succeed(reply: Reply): void {
    this.reply = reply;
    this.#firstByteMs = this.#request.context.clock.monotonicMs() - this.#startedAtMs;
  }

  fail(error: unknown): void {
    this.reply = undefined;
    this.error = toCopysetError(error);
  }

  end(sentBytes?: number): void {
    const { context, transport, entryBytes } = this.#request;
    if (sentBytes !== undefined && !transport.signal.aborted)
      this.outcome.status = (this.reply ?? toFailure(this.error)).status;
    entryBytes.received += this.#facts.bytes;
    entryBytes.sent += sentBytes ?? 0;
    this.#audit?.end();
    context.log(this.#record(sentBytes ?? 0));
  }

  #record(sentBytes: number): RequestRecord {
    const { target, copySource, versionId, access, action, operation, status } = this.outcome;
    const { error } = this;
    return {
      ...this.#facts.shared,
      target,
      copySource,
      versionId: versionId ?? this.reply?.headers['x-amz-version-id'],
      access,
      isAudited: this.#audit?.isRecorded,
      action,
      operation,
      status,
      error,
      code: error && toFailure(error).code,
      receivedBytes: this.#facts.bytes,
      sentBytes,
      durationMs: this.#request.context.clock.monotonicMs() - this.#startedAtMs,
      firstByteMs: this.#firstByteMs,
    };
  }
}

const sliceBytes = 256 * KiB;

/** The body of an entry. Its sink hashes what it gets, so it is passed on in steps. */
class Content implements ByteSource {
  readonly #bytes: Uint8Array;
  readonly #steps: Steps;
  #at = 0;

  constructor(bytes: Uint8Array, steps: Steps) {
    this.#bytes = bytes;
    this.#steps = steps;
  }

  async receive(sink: ByteSink, options?: CallOptions): Promise<'full' | 'ended'> {
    while (this.#at < this.#bytes.byteLength) {
      if (sink.wantedBytes === 0) return 'full';
      if (this.#steps.isPauseDue()) await this.#steps.pause(options);
      const slice = this.#bytes.subarray(this.#at, this.#at + Math.min(sink.wantedBytes, sliceBytes));
      this.#at += slice.byteLength;
      sink.write(slice);
    }
    return 'ended';
  }
}
