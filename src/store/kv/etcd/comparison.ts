/**
 * Collects the evidence of one comparison of etcd's members; verdict.ts judges it. etcd's `HashKV` covers a member's
 * file with its history. A scan covers what reads return, which also depends on the index in the member's memory.
 */

import { throwIfAborted } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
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

/** `voters` is the number of all voters, including those that are down. */
type ComparisonOptions = VerifyOptions & { readonly space: KeySpace; readonly clock: Clock; readonly voters: number };

/** `pausesMs` has the pause before each further attempt. */
type Patience = { readonly timeoutMs?: number; readonly pausesMs?: readonly number[] };

/** A compaction spoils an attempt. */
const maxAttempts = 5;
const hashTimeoutMs = 5 * 60_000;
/** A member applies no commits while it hashes. This much takes about 0.3 s, which is far less than a lease. */
const maxHashedBytes = 128 * MiB;
/** A scan can take very long, so one late answer or an election must not spoil it. */
const duringScan: Patience = { timeoutMs: pageTimeoutMs, pausesMs: [200, 500, 1_000, 2_000, 4_000, 8_000] };

export class Comparison {
  /** The revision at which the members were last compared. */
  revision: Revision = 0;
  readonly #quorum: number;
  readonly #options: ComparisonOptions;
  /** The members that have answered every call, and count revisions as the others do. */
  readonly #parties: Set<Party>;
  readonly #diverged: Party[] = [];

  constructor(members: readonly Member[], options: ComparisonOptions) {
    this.#options = options;
    this.#quorum = Math.floor(options.voters / 2) + 1;
    this.#parties = new Set(members.map((member) => ({ ...member, digest: '', damage: new Set<string>() })));
  }

  /** The content of each member, by its id. A member that has stopped answering is left out. */
  get contents(): ReadonlyMap<string, Contents> {
    return new Map([...this.#parties, ...this.#diverged].map((party) => [party.id, party]));
  }

  /** Adds the hashes of the files. They are `skipped` for a sole or large file, or if etcd's user may not ask. */
  async hashFiles(): Promise<'hashed' | 'skipped' | 'failed'> {
    const { space, signal } = this.#options;
    for (let attempt = 0; attempt < maxAttempts; attempt++) {
      const [first, second] = this.#parties;
      if (first === undefined || second === undefined) return 'skipped';
      // For the revision of a compaction, etcd returns the hash that it computed then. This write makes a new one.
      await transact(first, { success: [putOf(space.compared(''))] }, { signal }).catch(throwIfBug);
      await this.#chooseRevision();
      try {
        if (await this.#hasLargeFile()) return 'skipped';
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
    const { space, voters, needsAllMembers = false } = this.#options;
    const needed = needsAllMembers ? voters : Math.min(this.#quorum, this.contents.size);
    const readPages = (read: Read) => {
      const { size } = this.contents;
      if (size >= needed) return this.#readPages(read);
      throw new CopysetError('kv.unreachable', `only ${size} of etcd's ${voters} members answered the comparison`);
    };
    return scan(space, readPages, this.#options);
  }

  async #hasLargeFile(): Promise<boolean> {
    const { signal } = this.#options;
    let isLarge = false;
    const measure = async ({ endpoint }: Party) => {
      const { dbSizeInUse } = await endpoint.call(generated(Maintenance.method.status), {}, { signal });
      isLarge ||= dbSizeInUse > maxHashedBytes;
    };
    await Promise.all(Array.from(this.#parties, (party) => this.#ask(party, () => measure(party))));
    return isLarge;
  }

  async #readPages(read: Read): Promise<Map<Party, Answer>> {
    for (let attempt = 0; attempt < maxAttempts; attempt++) {
      try {
        return await this.#readEach({ ...read, revision: BigInt(this.revision) }, duringScan);
      } catch (error) {
        if (!isCopysetError(error, 'kv.compacted')) throw error;
        await this.#chooseRevision(duringScan);
      }
    }
    throw new CopysetError('busy', `etcd was compacted during each of ${maxAttempts} attempts to compare its members`);
  }

  /**
   * Chooses a revision that a majority has reached. A linearizable read never has a lower revision than an earlier one.
   * A member that breaks this rule has applied other commits than the majority, and waiting for it would not help.
   */
  async #chooseRevision(patience: Patience = {}): Promise<void> {
    const { space } = this.#options;
    const reached = (answers: ReadonlyMap<Party, Answer>) => {
      const revisions = Array.from(answers.values(), ({ revision }) => revision).sort((left, right) => right - left);
      return revisions.slice(0, this.#quorum).at(-1) ?? 0;
    };
    const before = await this.#readEach({ key: space.head, countOnly: true }, patience);
    const after = await this.#readEach({ key: space.head, countOnly: true }, patience);
    this.revision = reached(before);
    for (const [party, { revision }] of after) {
      if (revision >= this.revision && (before.get(party)?.revision ?? 0) <= reached(after)) continue;
      this.#parties.delete(party);
      this.#diverged.push({ ...party, digest: `the revision of ${party.id}` });
    }
  }

  /**
   * A member applies no commits while it hashes. They hash one at a time, with a pause in which nodes renew their
   * leases.
   */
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
      });
      await clock.sleep(Math.min(clock.monotonicMs() - startMs, etcdTimeoutMs), { signal });
    }
    return hashes;
  }

  async #readEach(read: Read, { pausesMs, ...limit }: Patience): Promise<Map<Party, Answer>> {
    const answers = new Map<Party, Answer>();
    const readAt = async (party: Party) => {
      const answer = await transact(party, { success: [readOf(read)] }, { ...limit, signal: this.#options.signal });
      refuseOtherMember(party, answer.member);
      answers.set(party, answer);
    };
    await Promise.all(Array.from(this.#parties, (party) => this.#ask(party, () => readAt(party), pausesMs)));
    return answers;
  }

  /** Drops the member from the comparison if it does not answer. Rejects if it was the last one. */
  async #ask(party: Party, call: () => Promise<void>, [pauseMs, ...later]: readonly number[] = []): Promise<void> {
    const { clock, signal } = this.#options;
    try {
      await call();
    } catch (error) {
      throwIfAborted(signal);
      if (!isCopysetError(error, 'kv.unreachable', 'timeout', 'busy')) throw error;
      const { isConnected, connections } = party.endpoint;
      if (pauseMs !== undefined && isConnected && connections === party.connection) {
        await clock.sleep(pauseMs, { signal });
        return this.#ask(party, call, later);
      }
      this.#parties.delete(party);
      if (this.#parties.size === 0) throw error;
    }
  }
}

function refuseOtherMember({ id, endpoint }: Member, answering: string | undefined): void {
  if (answering !== id) throw new CopysetError('kv.unreachable', `${endpoint.address} is a proxy for several members`);
}
