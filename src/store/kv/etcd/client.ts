/**
 * Calls etcd's KV and Watch services on the member that route.ts chooses, and verifies the answers. A read that meets
 * damage is repeated on another member, and so is every read while only suspected members are left. After any other
 * failure, the caller decides whether to retry.
 */
import { present } from '../../../base/assert.ts';
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { shareNextCall } from '../../../base/async/shared-call.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Revision } from '../kv.ts';
import type { DatabaseMembers } from '../members.ts';
import type { Verification, VerifyOptions } from '../verification.ts';
import {
  type Answer,
  type Header,
  orDamage,
  type Page,
  type Read,
  verifiedRecords,
  type WatchAnswer,
} from './answers.ts';
import { generated, type HistoryRequest } from './endpoint.ts';
import { type Damage, Exclusions } from './exclusions.ts';
import { Cluster, KV } from './generated/rpc_pb.js';
import { type Member, refuseOtherConnection, transact } from './member.ts';
import { Referee } from './referee.ts';
import { Restarts } from './restarts.ts';
import { Route } from './route.ts';
import { pageTimeoutMs } from './scan.ts';
import { Sources } from './sources.ts';
import { Survey, type SurveyOptions } from './survey.ts';
import { readOf, type Transaction } from './transaction.ts';

export type VerifiedPage = Page & Header;

export class EtcdClient {
  readonly options: SurveyOptions;
  readonly sources = new Sources();
  readonly #survey: Survey;
  readonly #exclusions: Exclusions;
  readonly #referee: Referee;
  readonly #route: Route;
  readonly #restarts: Restarts;
  readonly #nextVerification = shareNextCall((call) => this.verify(call));

  constructor(options: SurveyOptions) {
    if (options.endpoints.length === 0) throw new CopysetError('request.invalid', 'no etcd endpoint is given');
    this.options = options;
    this.#survey = new Survey(options, (member) => this.#suspect(member));
    this.#exclusions = new Exclusions(options.space, this.#survey);
    this.#referee = new Referee(options, this.#survey, this.#exclusions);
    this.#route = new Route(options, this.#survey, this.#exclusions, this.#referee);
    this.#restarts = new Restarts(this.#survey);
  }

  /** The `host:port` of each member that calls may go to now. */
  get endpoints(): readonly string[] {
    return this.#survey.addresses;
  }

  get doubtedTo(): Revision {
    return this.#exclusions.doubtedTo;
  }

  /** See `RangeResult`. */
  get restarts(): number {
    return this.#restarts.count;
  }

  /** See `Exclusions`. */
  get isDisputed(): boolean {
    return this.#exclusions.isDisputed;
  }

  /**
   * Sends the reads in one call. The result of a read is `catalog.damaged` if no usable member has it intact, or if
   * suspected members differ in it.
   */
  async read(reads: readonly Read[], options: CallOptions = {}): Promise<(VerifiedPage | CopysetError)[]> {
    const tried = new Set<string>();
    let results: (VerifiedPage | CopysetError)[] | undefined;
    for (let member: Member | undefined = await this.#route.member(options); member !== undefined;) {
      const answer = await this.#transact(member, { success: reads.map(readOf) }, options);
      if (this.#accept(answer)) {
        const needsSecond = reads.length > 0 && this.isDisputed && this.#exclusions.all.has(answer.member);
        const pages = needsSecond ? await this.#agreedPages(reads, answer, options) : pagesOf(reads, answer);
        if (!pages.some(isDamage)) return pages;
        await this.#suspect({ ...member, id: answer.member });
        // An excluded member may have diverged, so even its intact records are dropped.
        if (this.#exclusions.mayUse(answer.member))
          results = pages.map((page, at) => (isDamage(page) ? (results?.[at] ?? page) : page));
      }
      tried.add(member.id).add(answer.member);
      member = await this.#route.member(options);
      if (tried.has(member.id)) member = await this.#route.otherMember(tried);
    }
    if (results === undefined) throw excludedError();
    return results;
  }

  /** Reads something on which no result depends, and does not verify it. */
  async readHints(reads: readonly Read[]): Promise<Page[]> {
    return (await this.#transact(await this.#route.member({}), { success: reads.map(readOf) }, {})).pages;
  }

  /** Reads a page for a scan, which verifies the records one by one. */
  async readUnverified(read: Read, options: CallOptions): Promise<Answer> {
    const member = await this.#route.member(options);
    return transact(member, { success: [readOf(read)] }, { ...options, timeoutMs: pageTimeoutMs });
  }

  /**
   * Sends a transaction once. `interpret` verifies the answer. Each member evaluates comparisons on its own records, so
   * after damage the others may have decided differently, and the call rejects with `kv.unknown_outcome`.
   */
  async commit<T>(
    transaction: Transaction,
    interpret: (answer: Answer) => (T | CopysetError)[],
  ): Promise<(T | CopysetError)[]> {
    const member = await this.#route.member({});
    const answer = await this.#transact(member, transaction, {});
    if (!this.#accept(answer)) throw excludedError();
    const results = interpret(answer);
    const damage = results.find(isDamage);
    if (damage === undefined) return results;
    await this.#suspect({ ...member, id: answer.member });
    await this.#survey.refresh(member);
    if (this.#survey.voters.length === 1) return results;
    throw new CopysetError('kv.unknown_outcome', damage.message, { cause: damage });
  }

  /** Changes the driver's own keys, and resolves with whether the comparisons held. */
  async write(transaction: Transaction, options: CallOptions): Promise<boolean> {
    return (await this.#transact(await this.#route.member(options), transaction, options)).succeeded;
  }

  async compact(revision: Revision, options: CallOptions = {}): Promise<void> {
    const member = await this.#route.member(options);
    const request = { revision: BigInt(revision) };
    await this.#route.watch(member, member.endpoint.call(generated(KV.method.compact), request, options));
  }

  /** Passes past events to `consume`, which verifies them. The watch may take longer than the call timeout. */
  async history<T>(
    request: HistoryRequest,
    consume: (responses: AsyncIterable<WatchAnswer>) => Promise<T>,
    options: CallOptions,
  ): Promise<T> {
    const member = await this.#route.member(options);
    const source = { member: member.id, revision: 0 };
    async function* responses() {
      for await (const response of member.endpoint.history(request, options)) {
        refuseOtherConnection(member);
        if (response.header?.memberId) source.member = response.header.memberId.toString(16);
        yield response;
      }
    }
    try {
      const result = await consume(responses());
      if (!this.#accept(source)) throw excludedError();
      return result;
    } catch (error) {
      if (isDamage(error)) await this.#suspect({ ...member, id: source.member });
      this.#route.leave(member, error);
      throw error;
    }
  }

  async verify(options: VerifyOptions): Promise<Verification> {
    // This read moves the client away from a member that is excluded or does not answer.
    await this.read([], options);
    return this.#referee.verify(await this.#route.member(options), options);
  }

  async confirmReads(since: Revision, options: CallOptions): Promise<void> {
    const ids = this.sources.since(since);
    const verification = await this.#nextVerification(options);
    this.sources.distrust(this.#exclusions.all.keys());
    this.sources.confirm(since, ids, verification);
  }

  /** Asks all members of the cluster, and all endpoints, for their state. */
  members(): Promise<DatabaseMembers> {
    return this.#survey.members((id) => this.#exclusions.all.get(id));
  }

  async damagedMembers(options: CallOptions): Promise<ReadonlyMap<string, Damage>> {
    await this.read([], options);
    return this.#exclusions.all;
  }

  async voters(options: CallOptions): Promise<string[]> {
    const member = await this.#route.member(options);
    const listing = member.endpoint.call(generated(Cluster.method.memberList), {}, options);
    const { members } = await this.#route.watch(member, listing);
    refuseOtherConnection(member);
    const urls = members.flatMap(({ isLearner, clientURLs }) => (isLearner ? [] : clientURLs));
    return urls.map((url) => url.replace(/^\w+:\/\//, '')).toSorted();
  }

  /** Aborts the comparisons, which can take minutes. */
  stopComparing(): Promise<void> {
    return this.#referee.stop();
  }

  close(): void {
    this.#survey.close();
  }

  async #transact(member: Member, transaction: Transaction, options: CallOptions): Promise<Answer> {
    const call = { sentMs: this.options.clock.monotonicMs(), knownRevision: this.#restarts.knownRevision };
    const answer = await this.#route.watch(member, this.#exclusions.transact(member, transaction, options));
    this.#restarts.noteAnswer(member.endpoint, { ...call, term: answer.term, revision: answer.revision });
    if (this.#exclusions.mayUse(member.id)) this.#referee.reviewIfDue(member);
    return answer;
  }

  /** Repeats the reads on a second member, at the same revision. No checksum shows that a member lacks a record. */
  async #agreedPages(reads: readonly Read[], answer: Answer, options: CallOptions) {
    const other = await raceAbort(this.#route.otherMember(new Set([answer.member])), options.signal);
    if (other === undefined) throw unconfirmedError();
    const success = reads.map((read) => readOf({ ...read, revision: read.revision ?? BigInt(answer.revision) }));
    const second = await transact(other, { success }, options).catch((error: unknown) => {
      // The other member has compacted that revision, or has diverged and not reached it.
      throw isCopysetError(error, 'kv.compacted', 'request.invalid') ? unconfirmedError() : error;
    });
    const others = pagesOf(reads, second);
    return pagesOf(reads, answer).map((page, at) => {
      const rival = present(others[at], 'the second answer to a read');
      if (page instanceof CopysetError || rival instanceof CopysetError || isSamePage(page, rival)) return page;
      return new CopysetError('catalog.damaged', "etcd's members differ in a record, and no majority agrees");
    });
  }

  /** Returns whether the member's answer may be used, and if so, notes that it was. */
  #accept({ member, revision }: Pick<Header, 'member' | 'revision'>): boolean {
    const mayUse = this.#exclusions.mayUse(member);
    if (mayUse) this.sources.add(member, revision);
    this.sources.distrust(this.#exclusions.all.keys());
    return mayUse;
  }

  async #suspect(member: Member): Promise<void> {
    const isNew = !this.#exclusions.all.has(member.id);
    await this.#exclusions.suspect(member);
    this.sources.distrust(this.#exclusions.all.keys());
    if (isNew) void this.#referee.review(member);
  }
}

function pagesOf(reads: readonly Read[], answer: Answer): (VerifiedPage | CopysetError)[] {
  return reads.map((read, at) => orDamage(() => verifiedPage(read, answer, at)));
}

function verifiedPage(read: Read, { pages, cluster, member, revision }: Answer, at: number): VerifiedPage {
  const { records, more, count } = present(pages[at], 'the answer to a read');
  return { records: verifiedRecords(read, records, revision), more, count, cluster, member, revision };
}

function isSamePage(left: Page, right: Page): boolean {
  if (left.more !== right.more || left.records.length !== right.records.length) return false;
  return left.records.every(({ key, value, revision }, at) => {
    const other = present(right.records[at], 'a record');
    return revision === other.revision && equalBytes(key, other.key) && equalBytes(value, other.value);
  });
}

function isDamage(result: unknown): result is CopysetError {
  return isCopysetError(result, 'catalog.damaged');
}

function excludedError(): CopysetError {
  return new CopysetError('kv.unreachable', 'the member of etcd that answered has damaged records');
}

function unconfirmedError(): CopysetError {
  const problem = 'the member of etcd that answered may have damaged records, and no other one confirms them';
  return new CopysetError('kv.unreachable', `${problem}. Start all members`);
}

/**
 * Turns an error into `kv.unknown_outcome` if the commit may have been applied. That includes `disk.full`, because etcd
 * applies the transaction with which it reaches its quota, and then reports an error.
 */
export function commitError(error: unknown): unknown {
  if (!isCopysetError(error, 'kv.unreachable', 'timeout', 'disk.full')) return error;
  return new CopysetError('kv.unknown_outcome', error.message, { cause: error });
}
