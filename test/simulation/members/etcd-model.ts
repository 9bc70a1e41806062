/**
 * A model of etcd's membership, without Raft: a call succeeds if its member runs and most voters do. Like etcd, it
 * promotes a learner that has died, allows one learner, and refuses an addition while a voter is down. Unlike etcd, it
 * accepts every removal, so that the site's own rules must keep the quorum.
 */
import { CopysetError } from '../../../src/base/errors.ts';
import type { EtcdMember, MemberStatus } from '../../../src/store/kv/etcd/control.ts';

export const clusterId = 'c1';
export const quotaBytes = 8 * 2 ** 30;

/** Each machine has one address for clients and peers. */
export type Machine = {
  readonly name: string;
  readonly zone: string | undefined;
  address: string;
  isUp: boolean;
  isLeaving: boolean;
  isForgotten: boolean;
  /** Whether a firewall keeps a new member from starting. */
  isBlocked: boolean;
  member: { readonly id: string; isEmpty: boolean; isDefragmenting: boolean; fileBytes: number } | undefined;
};

const usedBytes = 2 ** 20;

export class EtcdModel {
  readonly machines: Machine[] = [];
  readonly violations: string[] = [];
  members: EtcdMember[] = [];
  /** By the id of the member. Damage that is `unnoticed` makes a verification fail. */
  readonly damage = new Map<string, 'unnoticed' | 'suspected' | 'outvoted'>();
  /** A member that gives a wrong peer address for another one. */
  wrongList: { readonly of: string; readonly about: string } | undefined;
  defragmentedLeaders = 0;
  #leader = '';
  #lastId = 0;

  get voters(): EtcdMember[] {
    return this.members.filter(({ isLearner }) => !isLearner);
  }

  get hasQuorum(): boolean {
    return 2 * this.voters.filter(({ id }) => this.works(id)).length > this.voters.length;
  }

  get leader(): string {
    const working = this.voters.filter(({ id }) => this.works(id));
    if (!working.some(({ id }) => id === this.#leader)) this.#leader = working[0]?.id ?? '';
    return this.#leader;
  }

  set leader(id: string) {
    this.#leader = id;
  }

  works(id: string): boolean {
    const machine = this.machines.find(({ member }) => member?.id === id);
    const isReachable = this.members.some((each) => each.id === id && each.clientAddress === machine?.address);
    return (
      isReachable && machine?.isUp === true && machine.member?.isEmpty === false && !machine.member.isDefragmenting
    );
  }

  found(machine: Machine): void {
    this.add(machine.address);
    this.start(machine, '1');
    this.change('1', { isLearner: false });
  }

  start(machine: Machine, id: string): void {
    if (this.members.some((each) => each.id === id && each.name !== ''))
      this.violations.push(`member ${id} was started again with an empty directory`);
    if (this.damage.has(this.leader)) this.violations.push(`member ${id} has copied a damaged leader`);
    machine.member = { id, isEmpty: false, isDefragmenting: false, fileBytes: usedBytes };
    if (!machine.isBlocked) this.change(id, { name: machine.name, clientAddress: machine.address });
  }

  status(address: string): MemberStatus {
    const { id, fileBytes } = this.memberAt(address);
    const progress = { appliedIndex: 1, revision: 1 };
    return { cluster: clusterId, id, leader: this.leader, ...progress, fileBytes, usedBytes, hasSpaceAlarm: false };
  }

  memberAt(address: string): NonNullable<Machine['member']> {
    const member = this.machines.find((machine) => machine.address === address)?.member;
    if (member === undefined || !this.works(member.id)) throw new CopysetError('kv.unreachable', `${address} is down`);
    return member;
  }

  listOf(id: string): EtcdMember[] {
    const about = this.wrongList?.of === id ? this.wrongList.about : undefined;
    return this.members.map((member) => (member.id === about ? { ...member, peerAddress: 'flipped:1' } : member));
  }

  requireQuorum(): void {
    if (!this.hasQuorum) throw new CopysetError('kv.unreachable', 'no leader');
  }

  add(peerAddress: string): void {
    if (!this.voters.every(({ id }) => this.works(id))) throw new CopysetError('busy', 'unhealthy cluster');
    if (this.members.some((member) => member.isLearner || member.peerAddress === peerAddress))
      throw new CopysetError('precondition_failed', 'too many learners, or the address exists');
    const id = String(++this.#lastId);
    this.members = [...this.members, { id, name: '', clientAddress: '', peerAddress, isLearner: true }];
  }

  change(id: string, fields: Partial<EtcdMember>): void {
    this.members = this.members.map((member) => (member.id === id ? { ...member, ...fields } : member));
  }

  remove(id: string): void {
    this.members = this.members.filter((member) => member.id !== id);
  }

  async defragment(address: string, work: () => Promise<void>): Promise<void> {
    const member = this.memberAt(address);
    if (this.voters.length > 1 && this.leader === member.id) this.defragmentedLeaders++;
    if (
      this.machines.some((each) => each.member?.isDefragmenting && this.voters.some(({ id }) => id === each.member?.id))
    )
      this.violations.push('two voters defragment at once');
    member.isDefragmenting = true;
    await work();
    member.isDefragmenting = false;
    member.fileBytes = usedBytes;
  }
}
