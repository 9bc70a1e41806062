/**
 * Asks the endpoints of etcd which cluster they belong to; own-cluster.ts judges the answers. The addresses of the
 * members are recorded in the cluster. A snapshot therefore says where its original is, even if the URL does not.
 */
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import { settlesWithin } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { uncheckedError } from '../checksum.ts';
import type { DatabaseMember, DatabaseMembers } from '../members.ts';
import { orDamage, verifiedRecords } from './answers.ts';
import { Endpoint, type EndpointOptions, generated } from './endpoint.ts';
import { Cluster } from './generated/rpc_pb.js';
import { isUnchecked, layoutReads } from './layout.ts';
import { type Member, refuseOtherConnection, transactionCall } from './member.ts';
import { addressesIn, describeMembers, haveSameMembers, isSameCluster, ownViews, type View } from './own-cluster.ts';
import { type KeySpace, putOf, readOf } from './transaction.ts';
import type { Voter } from './verdict.ts';

/** A cluster that Copyset runs itself. Its id is known, and its members change while the store is open. */
export type ManagedCluster = {
  /** The cluster id in hexadecimal. Members of other clusters are refused. */
  readonly cluster: string;
  /** Returns the `host:port` of the voters that calls may go to now. While there are none, `endpoints` applies. */
  readonly voters: () => readonly string[];
  /** Rejects with `kv.unreachable` if a member that lists no other voter must not be believed. */
  readonly checkSoleVoter?: ((endpoint: Endpoint) => Promise<void>) | undefined;
};

export type SurveyOptions = EndpointOptions & {
  /** The `host:port` of each etcd member that calls may go to. */
  readonly endpoints: readonly string[];
  readonly managed?: ManagedCluster | undefined;
  readonly space: KeySpace;
};

/** `connection` is the number of the endpoint's connection that the answer came from. */
type Answer = View & { readonly connection: number };
/** `recorded` is empty unless the member works, and its record of the addresses is intact. */
type TestedAnswer = Answer & {
  readonly works: boolean;
  readonly recorded: readonly string[];
  readonly isDamaged?: boolean;
};

/** A member is clearly faster if the other one needs twice its time for a read, plus this much. */
const fasterByMs = 100;

const advice =
  'A member that was restored from a snapshot must not be used while the original cluster exists. Stop it, and add ' +
  'it to that cluster again. If the original is gone for good, stop its remaining members, and name only the ' +
  'members of the new cluster in the URL';

export class Survey {
  readonly #options: SurveyOptions;
  readonly #onDamage: (member: Member) => Promise<void>;
  readonly #endpoints = new Map<string, Endpoint>();
  /** The id of the member that has last answered at each endpoint. */
  readonly #ids = new Map<Endpoint, string>();
  /** The store's cluster as it was last seen. */
  #own: Answer | undefined;
  #isClosed = false;

  constructor(options: SurveyOptions, onDamage: (member: Member) => Promise<void>) {
    this.#options = options;
    this.#onDamage = onDamage;
  }

  /** The voters of the store's cluster as it was last seen, sorted by name. */
  get voters(): readonly Voter[] {
    return (this.#own?.members ?? [])
      .filter(({ isLearner }) => !isLearner)
      .map(({ id, name }) => ({ id: id.toString(16), name: name || id.toString(16) }))
      .toSorted((left, right) => left.name.localeCompare(right.name));
  }

  /** The `host:port` of each member that calls may go to now. */
  get addresses(): readonly string[] {
    const voters = this.#options.managed?.voters() ?? [];
    return voters.length > 0 ? voters : this.#options.endpoints;
  }

  /** Whether a connection to each voter has lasted since this time of the monotonic clock. */
  areVotersConnectedSince(sinceMs: number): boolean {
    const connected = [...this.#ids].flatMap(([endpoint, id]) => (endpoint.isConnectedSince(sinceMs) ? id : []));
    return this.voters.every(({ id }) => connected.includes(id));
  }

  #endpoint(address: string): Endpoint {
    // A survey can outlast the call that started it, and must open no connection then.
    if (this.#isClosed) throw new CopysetError('closed', 'the store was closed');
    return this.#endpoints.getOrInsertComputed(address, () => new Endpoint(address, this.#options));
  }

  /**
   * Returns an endpoint of the store's cluster, if possible the one that is `wanted`. Rejects with `kv.unreachable` or
   * `timeout` if there is none now.
   */
  async ownMember(wanted: string): Promise<Member> {
    this.#own = await this.#ownAnswer(wanted);
    return this.#memberOf(this.#own);
  }

  /** Updates `voters` from a member that was checked. */
  async refresh(member: Member): Promise<void> {
    const answer = await this.#list(member.endpoint.address);
    refuseOtherConnection(member);
    this.#own = answer;
  }

  /** Returns the voters that answer, once for each address. Their advertised addresses come after those of proxies. */
  async reachVoters(): Promise<Member[]> {
    const results = await Promise.allSettled(this.#callVoters());
    return results.flatMap((result) => (result.status === 'fulfilled' ? (result.value ?? []) : []));
  }

  /** Returns the first voter that answers and is accepted, or undefined if there is none. It never rejects. */
  findVoter(accepts: (member: Member) => Promise<boolean>): Promise<Member | undefined> {
    const check = async (member: Member | undefined) => (member && (await accepts(member)) ? member : undefined);
    return firstFound(this.#callVoters().map((calling) => calling.then(check)));
  }

  #callVoters(): Promise<Member | undefined>[] {
    const own = this.#own;
    if (own === undefined) return [];
    const voters = own.members.filter(({ isLearner }) => !isLearner);
    const advertised = voters.length > 1 ? voters.flatMap(({ addresses }) => addresses) : [];
    const others = this.addresses.filter((address) => !advertised.includes(address));
    return [...others, ...advertised].map(async (address) => {
      const answer = await this.#list(address);
      // A copy of the member from which `own` came has the same ids, but other members.
      const isOwn = answer.self === own.self ? haveSameMembers(answer, own) : isSameCluster(answer, own);
      return isOwn && voters.some(({ id }) => id === answer.self) ? this.#memberOf(answer) : undefined;
    });
  }

  #memberOf({ self, address, connection }: Answer): Member {
    return { id: self.toString(16), endpoint: this.#endpoint(address), connection };
  }

  async #ownAnswer(wanted: string): Promise<Answer> {
    if (this.#own !== undefined) {
      const answer = await this.#list(wanted).catch((error: unknown) => {
        // A managed member stops with every restart of its node. That must not fail calls which were not sent yet.
        if (this.#options.managed === undefined || !isCopysetError(error, 'kv.unreachable')) throw error;
        return undefined;
      });
      if (answer !== undefined && haveSameMembers(answer, this.#own)) return answer;
    }
    const own = this.#choose(await this.#askEndpoints({ untilMajority: true }));
    const working = own.filter(({ works }) => works);
    const chosen = working.find(({ address }) => address === wanted) ?? working[0] ?? (own[0] as TestedAnswer);
    await this.#remember(chosen);
    return chosen;
  }

  /**
   * Returns the first endpoint of the store's cluster that answers a linearizable read clearly faster than `current`,
   * or undefined if there is none. It never rejects.
   */
  fasterMember(current: string, mayUse: (id: string) => boolean): Promise<Member | undefined> {
    const { clock } = this.#options;
    const compare = async (address: string) => {
      // This call also connects and logs in, which must not count as the member's time.
      const answer = await this.#list(address);
      if (this.#own === undefined || !haveSameMembers(answer, this.#own)) return undefined;
      if (!mayUse(answer.self.toString(16))) return undefined;
      const startMs = clock.monotonicMs();
      const rival = Promise.allSettled([this.#readAddresses(current)]);
      await this.#readAddresses(address);
      const leadMs = clock.monotonicMs() - startMs + fasterByMs;
      return (await settlesWithin(rival, leadMs, { clock })) ? undefined : this.#memberOf(answer);
    };
    return firstFound(this.addresses.filter((address) => address !== current).map(compare));
  }

  async members(damageOf: (id: string) => DatabaseMember['damage']): Promise<DatabaseMembers> {
    const endpoints = this.addresses;
    const answers = await this.#askEndpoints({ untilMajority: false });
    const own = this.#choose(answers);
    const chosen = own.find(({ works }) => works) ?? (own[0] as TestedAnswer);
    await this.#remember(chosen);
    const unheard = chosen.members.filter(({ id }) => !own.some(({ self }) => self === id));
    const others = await this.#askOthers(unheard.flatMap(({ addresses }) => addresses));
    return describeMembers(chosen, endpoints, [...answers, ...others], damageOf);
  }

  close(): void {
    this.#isClosed = true;
    for (const endpoint of this.#endpoints.values()) endpoint.close();
  }

  #choose(answers: readonly TestedAnswer[]): readonly TestedAnswer[] {
    const { managed } = this.#options;
    if (managed !== undefined) {
      const ofCluster = answers.filter(({ cluster }) => cluster.toString(16) === managed.cluster);
      if (ofCluster.length > 0) return ofCluster;
      throw new CopysetError(
        'kv.unreachable',
        `etcd at ${answers[0]?.address} belongs to another cluster than this node`,
      );
    }
    const own = ownViews(this.#options.endpoints, answers);
    if (typeof own !== 'string') return own;
    const known = answers.filter((answer) => this.#own !== undefined && haveSameMembers(answer, this.#own));
    const named = known.filter(({ address }) => this.#options.endpoints.includes(address));
    if (named.length > 0) return named;
    throw new CopysetError('kv.unreachable', `etcd cannot be used, because ${own}. ${advice}`);
  }

  /** Asks the endpoints, and the former members that their clusters no longer list. Rejects if no endpoint answers. */
  async #askEndpoints({ untilMajority }: { readonly untilMajority: boolean }): Promise<TestedAnswer[]> {
    const endpoints = this.addresses;
    const answers: TestedAnswer[] = [];
    const majority = Promise.withResolvers<void>();
    const asking = Promise.allSettled(
      endpoints.map(async (address) => {
        const answer = await this.#test(address);
        answers.push(answer);
        const agreeing = answers.filter((other) => other.works && isSameCluster(answer, other));
        if (untilMajority && 2 * agreeing.length > endpoints.length) majority.resolve();
      }),
    );
    await Promise.race([asking, majority.promise]);
    if (answers.length === 0) throw mostTelling((await asking) as PromiseRejectedResult[]);
    if (this.#options.managed !== undefined) return [...answers];
    const before = this.#own === undefined ? [] : addressesIn(this.#own);
    const former = answers.flatMap((answer) =>
      [...before, ...answer.recorded].filter((address) => !addressesIn(answer).includes(address)),
    );
    if (former.length === 0) return [...answers];
    const [others] = await Promise.all([this.#askOthers(former), asking]);
    return [...answers, ...others];
  }

  /** Asks those of the addresses that are not endpoints. */
  async #askOthers(addresses: readonly string[]): Promise<TestedAnswer[]> {
    const others = [...new Set(addresses).difference(new Set(this.addresses))];
    const results = await Promise.allSettled(others.map((address) => this.#test(address)));
    return results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
  }

  async #list(address: string): Promise<Answer> {
    const endpoint = this.#endpoint(address);
    const { header, members } = await endpoint.call(generated(Cluster.method.memberList), {});
    const connection = endpoint.connections;
    this.#ids.set(endpoint, (header?.memberId ?? 0n).toString(16));
    if (members.filter(({ isLearner }) => !isLearner).length === 1)
      await this.#options.managed?.checkSoleVoter?.(endpoint);
    const addressesOf = (urls: readonly string[]) => urls.map((url) => url.replace(/^\w+:\/\/|\/$/g, ''));
    return {
      address,
      connection,
      cluster: header?.clusterId ?? 0n,
      self: header?.memberId ?? 0n,
      members: members.map(({ ID: id, name, clientURLs, peerURLs, isLearner }) => {
        return { id, name, addresses: addressesOf(clientURLs), peerAddresses: addressesOf(peerURLs), isLearner };
      }),
    };
  }

  async #test(address: string): Promise<TestedAnswer> {
    if (this.#own === undefined) await this.#refuseUnchecked(address);
    const answer = await this.#list(address);
    try {
      return { ...answer, works: true, ...(await this.#readAddresses(address)) };
    } catch (error) {
      if (!isCopysetError(error, 'kv.unreachable', 'timeout', 'busy')) throw error;
      return { ...answer, works: false, recorded: [] };
    }
  }

  /** Records without checksums would count as damage, and the marks for that would disturb the earlier release. */
  async #refuseUnchecked(address: string): Promise<void> {
    const success = layoutReads(this.#options.space).map((read) => readOf({ ...read, serializable: true }));
    const { pages } = await this.#endpoint(address).call(transactionCall, { success });
    if (isUnchecked(pages)) throw uncheckedError(`The catalog in etcd at ${address}`);
  }

  /** The read is linearizable, so only a member that has a leader and is up to date answers it. */
  async #readAddresses(address: string): Promise<Pick<TestedAnswer, 'recorded' | 'isDamaged'>> {
    const read = { key: this.#options.space.addresses };
    const request = { success: [readOf(read)] };
    const { pages, revision } = await this.#endpoint(address).call(transactionCall, request, { needsLeader: true });
    const records = orDamage(() => verifiedRecords(read, pages[0]?.records ?? [], revision));
    if (records instanceof CopysetError) return { recorded: [], isDamaged: true };
    return { recorded: fromUtf8(records[0]?.value ?? utf8(''))?.match(/[^,]+/g) ?? [] };
  }

  /** A write that fails, for example at the quota, is repeated by the next survey. */
  async #remember(own: TestedAnswer): Promise<void> {
    this.#own = own;
    if (own.isDamaged === true) await this.#onDamage(this.#memberOf(own));
    const addresses = addressesIn(own).join();
    if (!own.works || addresses === own.recorded.join()) return;
    const request = { success: [putOf(this.#options.space.addresses, utf8(addresses))] };
    await this.#endpoint(own.address).call(transactionCall, request).catch(throwIfBug);
  }
}

/** Resolves with the first member that a search finds, or with undefined when all have ended or failed. */
function firstFound(searches: readonly Promise<Member | undefined>[]): Promise<Member | undefined> {
  const { promise, resolve } = Promise.withResolvers<Member | undefined>();
  const ended = Promise.allSettled(searches.map((search) => search.then((member) => member && resolve(member))));
  void ended.then(() => resolve(undefined));
  return promise;
}

/** A wrong password says more than another member that is down. */
function mostTelling(failures: readonly PromiseRejectedResult[]): unknown {
  const errors = failures.map(({ reason }) => reason as unknown);
  return errors.find((error) => !isCopysetError(error, 'kv.unreachable', 'timeout')) ?? errors[0];
}
