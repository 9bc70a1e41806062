/**
 * Collects the evidence of one comparison of etcd's members; verdict.ts judges it. etcd's `HashKV` covers a member's
 * file with its history. A scan covers what reads return, which also depends on the index in the member's memory.
 */
import { throwIfAborted } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { Revision } from '../kv.ts';
import { etcdTimeoutMs } from '../members.ts';
import type { VerifyOptions } from '../verification.ts';
import type { Answer, Read } from './answers.ts';
import { generated } from './endpoint.ts';
import { type HashKVResponse, Maintenance } from './generated/rpc_pb.js';
import { type Member, refuseOtherConnection, transact } from './member.ts';
import { type Contents, pageTimeoutMs, scan } from './scan.ts';
import { type KeySpace, putOf, readOf } from './transaction.ts';

type Party = Member & Contents;

/** `quorum` is the size of a majority of all voters, including those that are down. */
type ComparisonOptions = VerifyOptions & { readonly space: KeySpace; readonly clock: Clock; readonly quorum: number };

/** A compaction spoils an attempt. */
const maxAttempts = 5;
const hashTimeoutMs = 5 * 60_000;

export class Comparison {
  /** The revision at which the members were last compared. */
  revision: Revision = 0;
  /** The longest time that a member needed to hash its file. */
  slowestHashMs = 0;
  readonly #options: ComparisonOptions;
  /** The members that have answered every call, and count revisions as the others do. */
  readonly #parties: Set<Party>;
  readonly #diverged: Party[] = [];

  constructor(members: readonly Member[], options: ComparisonOptions) {
    this.#options = options;
    this.#parties = new Set(members.map((member) => ({ ...member, digest: '', damage: new Set<string>() })));
  }

  /** What each member has, by its id. A member that has stopped answering is left out. */
  get contents(): ReadonlyMap<string, Contents> {
    return new Map([...this.#parties, ...this.#diverged].map((party) => [party.id, party]));
  }

  /** Adds the hashes of the files. They are `skipped` if there is only one, or if etcd's user may not ask for them. */
  async hashFiles(): Promise<'hashed' | 'skipped' | 'failed'> {
    const { space, signal } = this.#options;
    for (let attempt = 0; attempt < maxAttempts; attempt++) {
      const [first, second] = this.#parties;
      if (first === undefined || second === undefined) return 'skipped';
      // For the revision of a compaction, etcd returns the hash that it computed then. This write makes a new one.
      await transact(first, { success: [putOf(space.compared(''))] }, { signal }).catch(throwIfBug);
      await this.#chooseRevision();
      try {
        const hashes = await this.#hashEach();
        if (new Set(hashes.values().map(({ compactRevision }) => compactRevision)).size > 1) continue;
        for (const [party, { hash }] of hashes) party.digest += hash;
        return 'hashed';
      } catch (error) {
        if (isCopysetError(error, 'access.denied')) return 'skipped';
        if (!isCopysetError(error, 'kv.compacted')) throw error;
      }
    }
    return 'failed';
  }

  /** Adds all records, and resolves with the number of entries. All members read a page at the same revision. */
  async scanRecords(): Promise<number> {
    await this.#chooseRevision();
    return scan(this.#options.space, (read) => this.#readPages(read), this.#options);
  }

  async #readPages(read: Read): Promise<Map<Party, Answer>> {
    for (let attempt = 0; attempt < maxAttempts; attempt++) {
      try {
        return await this.#readEach({ ...read, revision: BigInt(this.revision) }, { timeoutMs: pageTimeoutMs });
      } catch (error) {
        if (!isCopysetError(error, 'kv.compacted')) throw error;
        await this.#chooseRevision();
      }
    }
    throw new CopysetError('busy', `etcd was compacted during each of ${maxAttempts} attempts to compare its members`);
  }

  /**
   * Chooses a revision that a majority has reached. A linearizable read never has a lower revision than an earlier one.
   * A member that breaks this rule has applied other commits than the majority, and waiting for it would not help.
   */
  async #chooseRevision(): Promise<void> {
    const { space, quorum } = this.#options;
    const reached = (answers: ReadonlyMap<Party, Answer>) => {
      const revisions = Array.from(answers.values(), ({ revision }) => revision).sort((left, right) => right - left);
      return revisions.slice(0, quorum).at(-1) ?? 0;
    };
    const before = await this.#readEach({ key: space.head, countOnly: true });
    const after = await this.#readEach({ key: space.head, countOnly: true });
    this.revision = reached(before);
    for (const [party, { revision }] of after) {
      if (revision >= this.revision && (before.get(party)?.revision ?? 0) <= reached(after)) continue;
      this.#parties.delete(party);
      this.#diverged.push({ ...party, digest: `the revision of ${party.id}` });
    }
  }

  /** A member applies no commits while it hashes. They take turns, with a pause in which nodes renew their leases. */
  async #hashEach(): Promise<Map<Party, HashKVResponse>> {
    const { clock, signal } = this.#options;
    const [call, request] = [generated(Maintenance.method.hashKV), { revision: BigInt(this.revision) }];
    const hashes = new Map<Party, HashKVResponse>();
    for (const party of this.#parties) {
      const startMs = clock.monotonicMs();
      await this.#ask(party, async () => {
        const answer = await party.endpoint.call(call, request, { signal, timeoutMs: hashTimeoutMs });
        refuseOtherConnection(party);
        refuseOtherMember(party, answer.header?.memberId.toString(16));
        hashes.set(party, answer);
        this.slowestHashMs = Math.max(this.slowestHashMs, clock.monotonicMs() - startMs);
      });
      await clock.sleep(Math.min(clock.monotonicMs() - startMs, etcdTimeoutMs), { signal });
    }
    return hashes;
  }

  async #readEach(read: Read, limit: { readonly timeoutMs?: number } = {}): Promise<Map<Party, Answer>> {
    const answers = new Map<Party, Answer>();
    const readAt = async (party: Party) => {
      const answer = await transact(party, { success: [readOf(read)] }, { ...limit, signal: this.#options.signal });
      refuseOtherMember(party, answer.member);
      answers.set(party, answer);
    };
    await Promise.all(Array.from(this.#parties, (party) => this.#ask(party, () => readAt(party))));
    return answers;
  }

  /** Drops the member from the comparison if it does not answer. Rejects if it was the last one. */
  async #ask(party: Party, call: () => Promise<void>): Promise<void> {
    try {
      await call();
    } catch (error) {
      throwIfAborted(this.#options.signal);
      if (!isCopysetError(error, 'kv.unreachable', 'timeout', 'busy')) throw error;
      this.#parties.delete(party);
      if (this.#parties.size === 0) throw error;
    }
  }
}

function refuseOtherMember({ id, endpoint }: Member, answering: string | undefined): void {
  if (answering !== id) throw new CopysetError('kv.unreachable', `${endpoint.address} is a proxy for several members`);
}
