/**
 * The calls with which a site operates its own etcd: changes of members, and maintenance. Every call names the client
 * address (`host:port`) of the member that gets it. Ids are hexadecimal, as etcd prints them.
 *
 * All calls can reject with `kv.unreachable` or `timeout`, and a change may still take effect afterwards. etcd refuses
 * a change with `busy` if it thinks that the change endangers the quorum, and with `precondition_failed` or `not_found`
 * if the change does not fit the members.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { Endpoint, type EndpointOptions, generated } from './endpoint.ts';
import { AlarmRequest_AlarmAction, AlarmType, Cluster, Maintenance } from './generated/rpc_pb.js';
import type { ManagedCluster } from './survey.ts';

type ControlOptions = EndpointOptions & Pick<ManagedCluster, 'checkSoleVoter'>;

export type EtcdMember = {
  readonly id: string;
  /** The name and the client address are empty until the member has started for the first time. */
  readonly name: string;
  readonly clientAddress: string;
  readonly peerAddress: string;
  readonly isLearner: boolean;
};

/** What a member says about itself. It answers without a quorum, and also as a learner. */
export type MemberStatus = {
  readonly cluster: string;
  readonly id: string;
  /** The id of the leader, or undefined if the member knows none. */
  readonly leader: string | undefined;
  /** The position in Raft's log up to which the member has applied the entries. */
  readonly appliedIndex: number;
  readonly revision: number;
  /** The size of the database file, and the part of it that is not free pages. */
  readonly fileBytes: number;
  readonly usedBytes: number;
  /** Whether the cluster refuses writes because a member has reached the quota. */
  readonly hasSpaceAlarm: boolean;
};

/** Defragmentation takes about 10 s per GiB on an SSD. */
const defragmentTimeoutMs = 15 * 60_000;

export class EtcdControl {
  readonly #options: ControlOptions;
  readonly #endpoints = new Map<string, Endpoint>();

  constructor(options: ControlOptions) {
    this.#options = options;
  }

  /**
   * Lists the members, with every change that was committed before this call. Only a voter of `cluster` that has a
   * quorum answers.
   */
  async members(address: string, cluster: string, { signal }: CallOptions = {}): Promise<EtcdMember[]> {
    const endpoint = this.#at(address);
    const sending = { signal, needsLeader: true };
    const { header, members } = await endpoint.call(
      generated(Cluster.method.memberList),
      { linearizable: true },
      sending,
    );
    if (header?.clusterId.toString(16) !== cluster)
      throw new CopysetError('kv.unreachable', `etcd at ${address} belongs to another cluster than this node`);
    if (members.filter(({ isLearner }) => !isLearner).length === 1) await this.#options.checkSoleVoter?.(endpoint);
    return members.map(({ ID: id, name, clientURLs, peerURLs, isLearner }) => ({
      id: id.toString(16),
      name,
      clientAddress: addressIn(clientURLs),
      peerAddress: addressIn(peerURLs),
      isLearner,
    }));
  }

  async status(address: string, call: CallOptions = {}): Promise<MemberStatus> {
    const answer = await this.#at(address).call(generated(Maintenance.method.status), {}, call);
    return {
      cluster: answer.header?.clusterId.toString(16) ?? '',
      id: answer.header?.memberId.toString(16) ?? '',
      leader: answer.leader === 0n ? undefined : answer.leader.toString(16),
      appliedIndex: Number(answer.raftAppliedIndex),
      revision: Number(answer.header?.revision ?? 0n),
      fileBytes: Number(answer.dbSize),
      usedBytes: Number(answer.dbSizeInUse),
      hasSpaceAlarm: answer.errors.some((error) => error.includes('NOSPACE')),
    };
  }

  async addLearner(address: string, peerAddress: string, call: CallOptions = {}): Promise<void> {
    const request = { peerURLs: [`https://${peerAddress}`], isLearner: true };
    await this.#at(address).call(generated(Cluster.method.memberAdd), request, call);
  }

  async promote(address: string, id: string, call: CallOptions = {}): Promise<void> {
    await this.#at(address).call(generated(Cluster.method.memberPromote), { ID: numberOf(id) }, call);
  }

  async remove(address: string, id: string, call: CallOptions = {}): Promise<void> {
    await this.#at(address).call(generated(Cluster.method.memberRemove), { ID: numberOf(id) }, call);
  }

  async update(address: string, member: Pick<EtcdMember, 'id' | 'peerAddress'>, call: CallOptions = {}): Promise<void> {
    const request = { ID: numberOf(member.id), peerURLs: [`https://${member.peerAddress}`] };
    await this.#at(address).call(generated(Cluster.method.memberUpdate), request, call);
  }

  /** Makes the voter with this id the leader. `address` must be that of the current leader. */
  async moveLeader(address: string, id: string, call: CallOptions = {}): Promise<void> {
    await this.#at(address).call(generated(Maintenance.method.moveLeader), { targetID: numberOf(id) }, call);
  }

  /** Rewrites the member's file without its free pages. The member answers no client meanwhile. */
  async defragment(address: string, { signal }: CallOptions = {}): Promise<void> {
    const sending = { signal, timeoutMs: defragmentTimeoutMs };
    await this.#at(address).call(generated(Maintenance.method.defragment), {}, sending);
  }

  /** Lets the cluster accept writes again. etcd raises the alarm anew if a member is still at its quota. */
  async clearSpaceAlarms(address: string, call: CallOptions = {}): Promise<void> {
    const [endpoint, method] = [this.#at(address), generated(Maintenance.method.alarm)];
    const { alarms } = await endpoint.call(method, { action: AlarmRequest_AlarmAction.GET }, call);
    for (const { memberID, alarm } of alarms.filter((each) => each.alarm === AlarmType.NOSPACE))
      await endpoint.call(method, { action: AlarmRequest_AlarmAction.DEACTIVATE, memberID, alarm }, call);
  }

  close(): void {
    for (const endpoint of this.#endpoints.values()) endpoint.close();
  }

  #at(address: string): Endpoint {
    return this.#endpoints.getOrInsertComputed(address, () => new Endpoint(address, this.#options));
  }
}

function numberOf(id: string): bigint {
  return BigInt(`0x${id}`);
}

function addressIn([url = '']: readonly string[]): string {
  return url.replace(/^\w+:\/\/|\/$/g, '');
}
