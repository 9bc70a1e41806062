/**
 * Knows which members of etcd must not be used because of their records. Each such member has a mark in the store's key
 * space. Every transaction also reads the marks, so no client believes an answer that a member gave after its mark.
 */
import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { concatBytes, fromUtf8, prefixEnd, utf8 } from '../../../base/bytes.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import type { Revision } from '../kv.ts';
import type { DatabaseMember } from '../members.ts';
import { type Answer, type EtcdRecord, orDamage, type Read, verifiedRecords } from './answers.ts';
import { type Member, transact } from './member.ts';
import type { Survey } from './survey.ts';
import { cutLog, deleteOf, type KeySpace, putOf, readOf, type Transaction } from './transaction.ts';

export type Damage = NonNullable<DatabaseMember['damage']>;

/** The states of a member, from the best to the worst. */
const ranks = [undefined, 'suspected', 'outvoted'] as const;

export class Exclusions {
  /** The revision at which the change log was last cut, or 0. */
  doubtedTo: Revision = 0;
  readonly #space: KeySpace;
  readonly #survey: Survey;
  readonly #marksRead: Read;
  #recorded = new Map<string, Damage>();
  /** The members that this client suspects and whose marks it has not read yet, each with the attempt to write it. */
  readonly #unrecorded = new Map<string, Promise<void>>();
  /** Voters without a mark that are down, while the others are a majority. */
  readonly #missing = new Set<string>();

  constructor(space: KeySpace, survey: Survey) {
    this.#space = space;
    this.#survey = survey;
    this.#marksRead = { key: space.marks, rangeEnd: prefixEnd(space.marks) as Uint8Array };
  }

  /** The marked members by their ids. A member that was removed stays here until the next comparison. */
  get all(): ReadonlyMap<string, Damage> {
    if (this.#unrecorded.size === 0) return this.#recorded;
    return new Map([...this.#unrecorded.keys().map((id) => [id, 'suspected'] as const), ...this.#recorded]);
  }

  get hasSuspects(): boolean {
    return this.all.values().some((damage) => damage === 'suspected');
  }

  /** A marked member is used only if no voter is better, so that damage on all of them does not stop the store. */
  mayUse(id: string): boolean {
    const { all } = this;
    if (!all.has(id)) return true;
    const rankOf = (each: string) => ranks.indexOf(all.get(each));
    return this.#survey.voters.every((voter) => this.#missing.has(voter.id) || rankOf(voter.id) >= rankOf(id));
  }

  /** Whether several marked voters are usable. They may differ, and nothing says which of them is right. */
  get isDisputed(): boolean {
    const { all } = this;
    return all.size > 1 && this.#survey.voters.filter(({ id }) => all.has(id) && this.mayUse(id)).length > 1;
  }

  /** Call this if no usable member answers. If the marked voters are a majority, the best of them become usable. */
  doWithoutUnmarked(): void {
    const { voters } = this.#survey;
    const unmarked = voters.filter(({ id }) => !this.all.has(id));
    if (this.hasSuspects && 2 * unmarked.length < voters.length) for (const { id } of unmarked) this.#missing.add(id);
  }

  /** Sends a transaction, and learns the marks from its answer. */
  async transact(member: Member, transaction: Transaction, options: CallOptions): Promise<Answer> {
    const { compare = [], success, failure = [] } = transaction;
    const read = readOf(this.#marksRead);
    const extended = { compare, success: [...success, read], failure: compare.length > 0 ? [...failure, read] : [] };
    const answer = await transact(member, extended, options);
    const { records } = present(answer.pages.pop(), 'the marks');
    const marks = orDamage(() => verifiedRecords(this.#marksRead, records, answer.revision));
    if (marks instanceof CopysetError) await this.suspect({ ...member, id: answer.member });
    else if (this.mayUse(answer.member)) this.#learn(marks);
    // A better voter may have joined since this client last looked.
    if (this.all.has(answer.member) && this.mayUse(answer.member)) await this.#survey.refresh(member);
    return answer;
  }

  /** Stops using the member, and tells all clients. If that fails, the next comparison writes the mark. */
  async suspect(member: Member): Promise<void> {
    if (this.#recorded.has(member.id)) return;
    await this.#unrecorded.getOrInsertComputed(member.id, async () => {
      await this.#survey.refresh(member).catch(throwIfBug);
      if (this.#survey.voters.length === 1) this.#unrecorded.delete(member.id);
      else await this.record(member, new Map([[member.id, 'suspected']]), {}).catch(throwIfBug);
    });
  }

  /**
   * Sets the marks of these members, or removes them for undefined. The transaction compares nothing, so it has the
   * same effect on all members, whichever of them receives it.
   */
  async record(via: Member, wanted: ReadonlyMap<string, Damage | undefined>, options: CallOptions): Promise<void> {
    for (const [id, damage] of wanted) {
      this.#missing.delete(id);
      if (damage === undefined) this.#unrecorded.delete(id);
      else if (!this.all.has(id)) this.#unrecorded.set(id, Promise.resolve());
    }
    const changes = [...wanted].filter(([id, damage]) => damage !== this.#recorded.get(id));
    if (changes.length === 0) return;
    const success = changes.flatMap(([id, damage]) => {
      const keyOf = (state: Damage) => concatBytes(this.#space.marks, utf8(`${id} ${state}`));
      return damage === undefined ? [keyOf('suspected'), keyOf('outvoted')].map(deleteOf) : [putOf(keyOf(damage))];
    });
    if (changes.some(([id]) => !this.#recorded.has(id))) success.push(...cutLog(this.#space));
    await transact(via, { success }, options);
    const marks = new Map(this.#recorded);
    for (const [id, damage] of changes) {
      if (damage === undefined) marks.delete(id);
      else marks.set(id, damage);
    }
    this.#adopt(marks);
  }

  #learn(records: readonly EtcdRecord[]): void {
    const marks = new Map<string, Damage>();
    for (const { key, revision } of records) {
      const [id = '', state] = fromUtf8(key.subarray(this.#space.marks.byteLength))?.split(' ') ?? [];
      if (state === undefined) this.doubtedTo = revision;
      else if (marks.get(id) !== 'outvoted') marks.set(id, state as Damage);
    }
    this.#adopt(marks);
  }

  #adopt(marks: Map<string, Damage>): void {
    this.#recorded = marks;
    for (const id of marks.keys()) this.#unrecorded.delete(id);
    if (this.#missing.size > 0 && 2 * this.all.size <= this.#survey.voters.length) this.#missing.clear();
  }
}
