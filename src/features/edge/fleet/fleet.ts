/** The members that the site has listed, and their rank for each block. */
import { give } from '../../../base/memory/block-memory.ts';
import type { BlockName } from '../../../contracts/storage/block-name.ts';
import type { ByteRange } from '../../../contracts/storage/byte-range.ts';
import { scorerOf } from '../../../contracts/storage/rendezvous.ts';
import { maxManifestBytes } from '../../sites/blocks/download.ts';
import type { MemberList } from '../site/messages.ts';
import { Member, type MemberOptions, type ReadOptions } from './member.ts';
import { Pace } from './pace.ts';
import { Patience, type WaitOptions } from './patience.ts';

/** `name` is that of this member. */
export type FleetOptions = Pick<MemberOptions, 'connect' | 'clock' | 'log'> & { readonly name: string };

/** A member asks at most this many others for one block. */
export const maxAsked = 3;
const probedNeighbors = 2;
const maxProbed = 10;

export class Fleet {
  readonly name: string;
  readonly patience: Patience;
  /** The bytes that other members have sent, including wrong ones. */
  receivedBytes = 0;
  /** It is called after the list has changed. */
  onChange: () => void = () => undefined;
  readonly #memberOptions: MemberOptions;
  #list: MemberList | undefined;
  #members: readonly Member[] = [];
  #self: Member | undefined;

  constructor(options: FleetOptions) {
    this.name = options.name;
    this.patience = new Patience(options.clock);
    const onBytes = (bytes: number) => {
      this.receivedBytes += bytes;
    };
    const paces = { read: new Pace(options.clock), miss: new Pace(options.clock), load: new Pace(options.clock) };
    this.#memberOptions = { ...options, patience: this.patience, paces, onBytes };
  }

  /** The list is undefined until the site has sent one. */
  get list(): MemberList | undefined {
    return this.#list;
  }

  /** The listed members, which usually include this one. */
  get members(): readonly Member[] {
    return this.#members;
  }

  /** Replaces the list. A member that has a new address gets a new connection, and its faults are forgotten. */
  adopt(list: MemberList): void {
    const gone = new Map(this.#members.map((member) => [`${member.name} ${member.address}`, member]));
    this.#members = list.members.map((listed) => {
      const key = `${listed.name} ${listed.address}`;
      const member = gone.get(key) ?? new Member(listed, this.#memberOptions);
      gone.delete(key);
      member.noteListed(listed);
      return member;
    });
    for (const member of gone.values()) {
      member.close();
      this.patience.forget(member.name);
      for (const pace of Object.values(this.#memberOptions.paces)) pace.forget(member.name);
    }
    this.#self = this.#members.find(({ name }) => name === this.name);
    this.#list = list;
    this.onChange();
  }

  /** Returns all listed members, with the best one for this block first. */
  rank(name: BlockName): Member[] {
    const scoreOf = scorerOf(name);
    return this.#members.toSorted((left, right) => scoreOf(right.seed) - scoreOf(left.seed));
  }

  /** Whether this member is the best one for the block, counting skipped members too. Without a list, it is. */
  ranksFirst(name: BlockName): boolean {
    if (this.#self === undefined) return this.#members.length === 0;
    const scoreOf = scorerOf(name);
    const own = scoreOf(this.#self.seed);
    return this.#members.every(({ seed }) => scoreOf(seed) <= own);
  }

  /** Returns the other members that are most likely to have the block. */
  likelyHolders(name: BlockName, count = maxAsked): Member[] {
    return this.rank(name)
      .filter((member) => member !== this.#self && member.mayRead)
      .slice(0, count);
  }

  /** Returns the likely holders, and then the best member if it is being skipped. It may have the only copy. */
  lastResorts(name: BlockName): Member[] {
    const skipped = this.rank(name)
      .slice(0, 1)
      .filter((member) => member !== this.#self && !member.mayRead);
    return [...this.likelyHolders(name), ...skipped];
  }

  /**
   * Resolves with unverified bytes of a block that another member has cached, or with undefined. Nobody fetches
   * anything. It gives up on a slow member early, because others may be waiting for the caller.
   * Without a range, it reads a whole block of a manifest.
   */
  async readRange(
    name: BlockName,
    range: ByteRange | undefined,
    { signal, isLastResort = false }: Pick<ReadOptions, 'signal' | 'isLastResort'>,
  ): Promise<Uint8Array | undefined> {
    const maxResponseBytes = range === undefined ? maxManifestBytes : range.to - range.from;
    const call = { signal, isLastResort, share: 1 / 2, maxResponseBytes };
    for (const member of isLastResort ? this.lastResorts(name) : this.likelyHolders(name)) {
      const bytes = await member.read({ name, from: range?.from, to: range?.to }, call);
      if (bytes === undefined) continue;
      if (range === undefined || bytes.byteLength === range.to - range.from) return bytes;
      give(bytes);
      member.skip('wrong-bytes');
    }
    return undefined;
  }

  /** Calls the next members in the list, and those that did not answer, so that a closed port shows without reads. */
  async probe(options: WaitOptions): Promise<void> {
    const heard = this.#members.filter(({ name, state }) => name !== this.name && state !== 'silent');
    const ring = [...heard.filter(({ name }) => name > this.name), ...heard.filter(({ name }) => name < this.name)];
    const due = ring.filter((each, at) => at < probedNeighbors || each.hasMissedProbe || each.state === 'unreachable');
    await Promise.all(due.slice(0, maxProbed).map((member) => member.probe(options)));
  }

  close(): void {
    for (const member of this.#members) member.close();
  }
}
