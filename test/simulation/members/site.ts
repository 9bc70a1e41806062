/**
 * Runs the production code of src/store/managed-etcd/members on simulated machines. Every node acts as a coordinator
 * all the time, and no lease fences it, which is the worst overlap that a site can have.
 */
import { CopysetError, isCopysetError } from '../../../src/base/errors.ts';
import { silentLog } from '../../../src/base/observe/log.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { readMemberChanges } from '../../../src/store/catalog/member-changes.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import {
  type CoordinatorDependencies,
  MemberCoordinator,
} from '../../../src/store/managed-etcd/members/coordinator.ts';
import type { EtcdCalls } from '../../../src/store/managed-etcd/members/dependencies.ts';
import { tendOwnMember } from '../../../src/store/managed-etcd/members/own-member.ts';
import { type SimClock, SimTime } from '../../support/sim-clock.ts';
import { clusterId, EtcdModel, type Machine, quotaBytes } from './etcd-model.ts';

export const lostAfterMs = 120_000;
const roundMs = 5_000;

/** The calls that change something. */
export type Action = 'commit' | 'add' | 'promote' | 'remove' | 'update' | 'moveLeader' | 'join' | 'setAside';
export type Moment = { readonly machine: Machine; readonly action: Action; readonly isDone: boolean };

type Process = { readonly machine: Machine; readonly clock: SimClock };

export class SimulatedSite {
  readonly etcd = new EtcdModel();
  /** The names of the voters after each change of them, such as `a b c`. */
  readonly history: string[] = [];
  /** Runs before and after each action. It may kill nodes, and returns for how many milliseconds the action hangs. */
  onMoment: (moment: Moment) => number | undefined = () => undefined;
  readonly #time = new SimTime();
  readonly #clock = this.#time.clock();
  readonly #kv = new MemoryKv({ random: seededRandom(1) });
  readonly #clocks = new Map<Machine, SimClock>();

  get voters(): string {
    const names = this.etcd.voters.map(({ name }) => name);
    return names.toSorted().join(' ');
  }

  async isRemoving(): Promise<boolean> {
    const { changes } = await readMemberChanges(this.#kv);
    return this.etcd.members.some(({ id }) => changes.removing.includes(id));
  }

  machine(name: string): Machine {
    return this.etcd.machines.find((machine) => machine.name === name) as Machine;
  }

  join(name: string, fields: Partial<Machine> = {}): void {
    const flags = { isUp: false, isLeaving: false, isForgotten: false, isBlocked: false };
    const machine = { name, zone: undefined, address: `${name}:1`, ...flags, member: undefined, ...fields };
    if (this.etcd.machines.push(machine) === 1) this.etcd.found(machine);
    this.start(machine);
  }

  start(machine: Machine): void {
    if (machine.isUp || machine.isForgotten) return;
    const process = { machine, clock: this.#time.clock() };
    machine.isUp = true;
    this.#clocks.set(machine, process.clock);
    const deps = this.#depsOf(process);
    const coordinator = new MemberCoordinator(deps);
    const own = {
      self: { name: machine.name, peer: machine.address, client: machine.address },
      answerAs: async () => undefined,
      avoid: () => undefined,
      join: ({ id }: { id: string }) => this.#act(process, 'join', () => this.etcd.start(machine, id)),
      setAside: () => this.#act(process, 'setAside', () => this.#setAside(machine)),
    };
    void this.#repeat(process, () => coordinator.round({}));
    void this.#repeat(process, () => tendOwnMember({ ...deps, ...own, id: machine.member?.id }, {}));
  }

  kill(machine: Machine, restartAfterMs?: number): void {
    machine.isUp = false;
    if (machine.member !== undefined) machine.member.isDefragmenting = false;
    this.#clocks.get(machine)?.stop();
    if (restartAfterMs !== undefined) this.#clock.timer(restartAfterMs, () => this.start(machine));
  }

  /** Lets simulated time pass. Rejects if an invariant was violated. */
  async run(ms = 60_000): Promise<void> {
    await this.#time.run(this.#clock.sleep(ms), ms + 1, 'the site');
    if (this.etcd.violations.length > 0) throw new Error(this.etcd.violations.join('\n'));
  }

  #setAside(machine: Machine): void {
    if (this.etcd.members.some(({ id }) => id === machine.member?.id))
      this.etcd.violations.push(`${machine.name} gave up the directory of a member`);
    machine.member = undefined;
  }

  async #repeat({ clock }: Process, round: () => Promise<unknown>): Promise<never> {
    for (;;) {
      await clock.sleep(roundMs);
      await round().catch((error: unknown) => {
        if (!isCopysetError(error) || error.code === 'bug') this.etcd.violations.push(String(error));
      });
    }
  }

  /** A call that hangs in the network arrives even if its sender has been killed since. */
  async #act<T>({ machine, clock }: Process, action: Action, effect: () => T): Promise<Awaited<T>> {
    const delayMs = this.onMoment({ machine, action, isDone: false }) ?? 0;
    const isSent = !clock.isStopped && action !== 'join' && action !== 'setAside';
    await (isSent ? this.#clock : clock).sleep(delayMs);
    const before = this.voters;
    try {
      return await effect();
    } finally {
      if (this.voters !== before) this.history.push(this.voters);
      await clock.sleep(this.onMoment({ machine, action, isDone: true }) ?? 0);
    }
  }

  #withQuorum<T>(effect: () => T, address?: string): T {
    if (address !== undefined) this.etcd.memberAt(address);
    this.etcd.requireQuorum();
    return effect();
  }

  #depsOf(process: Process): CoordinatorDependencies {
    const kv: Pick<Kv, 'get' | 'commit' | 'verify'> = {
      verify: async () => {
        const damaged = this.etcd.voters.filter(({ id }) => this.etcd.damage.has(id));
        const members = damaged.map(({ id, name }) => ({ id, name, state: 'disputed' as const }));
        return { revision: 1, records: 1, members, problems: damaged.map(({ name }) => `${name} differs.`) };
      },
      get: async (key) => this.#withQuorum(() => this.#kv.get(key)),
      commit: (commit) => this.#act(process, 'commit', () => this.#withQuorum(() => this.#kv.commit(commit))),
    };
    const admitted = () => this.etcd.machines.filter(({ isForgotten }) => !isForgotten);
    return {
      kv: kv as Kv,
      etcd: this.#callsOf(process),
      cluster: clusterId,
      clock: process.clock,
      log: silentLog,
      quotaBytes,
      lostAfterMs,
      listMembers: async () => this.#withQuorum(() => this.etcd.listOf(this.etcd.leader)),
      findDamaged: async () =>
        new Map([...this.etcd.damage].flatMap(([id, damage]) => (damage === 'unnoticed' ? [] : [[id, damage]]))),
      listNodes: async () =>
        admitted().map((each) => ({ ...each, peer: each.address, rack: undefined, isInMaintenance: false })),
      askNode: async ({ name }) => {
        const { isUp, member } = this.machine(name);
        if (!isUp) throw new CopysetError('node.unreachable', `${name} is down`);
        return { id: member?.id, isBroken: member?.isEmpty === true };
      },
    };
  }

  #callsOf(process: Process): EtcdCalls {
    const { etcd } = this;
    const send = (action: Action, address: string, effect: () => void) =>
      this.#act(process, action, () => this.#withQuorum(effect, address));
    return {
      members: async (address) => this.#withQuorum(() => etcd.listOf(etcd.memberAt(address).id), address),
      status: async (address) => etcd.status(address),
      addLearner: (address, peer) => send('add', address, () => etcd.add(peer)),
      promote: (address, id) => {
        if (!etcd.works(id)) etcd.violations.push(`member ${id} is promoted although it has died`);
        return send('promote', address, () => etcd.change(id, { isLearner: false }));
      },
      remove: (address, id) => send('remove', address, () => etcd.remove(id)),
      update: (address, { id, peerAddress }) => send('update', address, () => etcd.change(id, { peerAddress })),
      moveLeader: (address, id) => send('moveLeader', address, () => Object.assign(etcd, { leader: id })),
      defragment: (address) => etcd.defragment(address, () => process.clock.sleep(20_000)),
      clearSpaceAlarms: async () => undefined,
    };
  }
}

/** Returns a site whose members have settled. A name such as `a@x` puts node `a` into zone `x`. */
export async function settledSite(names: string): Promise<SimulatedSite> {
  const site = new SimulatedSite();
  for (const [name = '', zone] of names.split(' ').map((each) => each.split('@'))) site.join(name, { zone });
  await site.run(80_000);
  site.history.length = 0;
  return site;
}
