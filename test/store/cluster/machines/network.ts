/**
 * Machines on a switch, whose links can be cut. The switch is in a network namespace into which the test process moves
 * itself for good. So the test reaches every machine whatever is cut, and no packet can reach a real network.
 */
import { spawnSync } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { installIfPossible } from '../../../../tools/engines/debian.ts';
import type { Crossings, Distance } from '../../../support/distance.ts';
import { becomeRouter, startDelayLine } from './delay-line.ts';
import { type AnyMachine, Machine, run } from './machine.ts';

const require = createRequire(import.meta.url);

/** Installs what is needed if possible. Returns undefined if machines can be created, otherwise the reason. */
export function whyNoNetwork(): string | undefined {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'needs root on Linux, to create namespaces';
  const missing = installIfPossible('ip', 'iproute2') ?? installIfPossible('nft', 'nftables');
  if (missing !== undefined) return missing;
  const trial = `ip link add switch type bridge && ip link add type veth && nft '${firewall}'`;
  const { status, stderr } = spawnSync('unshare', ['--net', '--pid', '--fork', '--mount-proc', 'sh', '-c', trial]);
  if (status !== 0) return `namespaces with a firewall cannot be created: ${String(stderr).trim()}`;
  try {
    require('koffi');
    return undefined;
  } catch {
    return 'needs the optional package koffi, to enter a network namespace';
  }
}

/** The rules of every machine. Packets are dropped without notice to the sender, as on a broken link. */
const firewall = `table ip cuts {
  set silenced { type ipv4_addr; }
  set blocked { type ipv4_addr; }
  chain input {
    type filter hook input priority 0;
    ip saddr @silenced drop;
    ip saddr @blocked ct direction original drop;
  }
}`;

const cloneNewNet = 0x4000_0000;
/** The number of networks that this process has created. */
let networks = 0;

/** Only the calling thread moves, which is the one that opens sockets and starts programs. */
function leaveRealNetwork(): void {
  const koffi = require('koffi') as typeof import('koffi');
  const unshare = koffi.load(null).func('int unshare(int flags)');
  if (unshare(cloneNewNet) !== 0) throw new Error(`unshare failed with error ${koffi.errno()}`);
}

/** A `VirtualNetwork`, or a real `Network` for a test that needs real processes. */
export type SiteNetwork = {
  /** All machines can read the files in it. */
  readonly folder: string;
  add(name: string): Promise<AnyMachine>;
  cut(left: readonly AnyMachine[], right: readonly AnyMachine[]): Promise<void>;
  removeRoutes(left: readonly AnyMachine[], right: readonly AnyMachine[]): Promise<void>;
  dropPackets(from: readonly AnyMachine[], to: readonly AnyMachine[]): Promise<void>;
  blockConnections(from: readonly AnyMachine[], to: readonly AnyMachine[]): Promise<void>;
  heal(): Promise<void>;
};

export class Network {
  /** A temporary folder. All machines see the files in it, except each other's own files. */
  readonly folder: string;
  readonly #number: number;
  readonly #machines: Machine[] = [];
  readonly #withoutRoutes = new Set<Machine>();
  readonly #locations = new Map<Machine, string>();
  readonly #cleanUp = new AsyncDisposableStack();
  #hosts = 1;

  private constructor(folder: string, number: number) {
    this.folder = folder;
    this.#number = number;
  }

  static async create(): Promise<Network> {
    if (networks === 0) leaveRealNetwork();
    const number = ++networks;
    const network = new Network(await mkdtemp(join(tmpdir(), 'copyset-machines-')), number);
    await run(['ip', 'link', 'set', 'lo', 'up']);
    // Without an address of its own, a bridge takes that of one of its ports, and changes it when ports are added.
    await run(['ip', 'link', 'add', network.#switch, 'up', 'address', '02:00:00:00:00:01', 'type', 'bridge']);
    await run(['ip', 'address', 'add', `${network.#addressOf(1)}/24`, 'dev', network.#switch]);
    return network;
  }

  /** The address at which the machines reach the test process. */
  get ownAddress(): string {
    return this.#addressOf(1);
  }

  async add(name: string): Promise<Machine> {
    const host = ++this.#hosts;
    const machine = await Machine.start({ name, address: this.#addressOf(host), folder: this.folder });
    this.#machines.push(machine);
    const cable = ['type', 'veth', 'peer', 'name', 'eth0', 'netns', String(machine.pid)];
    await run(['ip', 'link', 'add', `port${this.#number}-${host}`, 'up', 'master', this.#switch, ...cable]);
    const setUp = `ip address add ${machine.address}/24 dev eth0 && ip link set eth0 up && ip link set lo up`;
    await run([...machine.under, 'sh', '-c', setUp]);
    await nft(machine, firewall);
    return machine;
  }

  /** Adds a port to the switch for a virtual machine, and returns what that machine should use. */
  async addTap(): Promise<Record<'device' | 'address' | 'mac', string>> {
    const host = ++this.#hosts;
    const device = `port${this.#number}-${host}`;
    await run(['ip', 'tuntap', 'add', device, 'mode', 'tap']);
    await run(['ip', 'link', 'set', device, 'up', 'master', this.#switch]);
    return { device, address: this.#addressOf(host), mac: `02:00:00:00:01:${host.toString(16).padStart(2, '0')}` };
  }

  /**
   * Limits the machine's link in both directions. With `subnet`, only the packets from and to its addresses are
   * limited, and the limit cannot be changed later.
   */
  async limit(machine: Machine, megabitsPerSecond: number, subnet?: string): Promise<void> {
    const bucket = tokenBucket(megabitsPerSecond);
    const commands = (device: string, side: 'src' | 'dst') =>
      subnet === undefined
        ? `tc qdisc replace dev ${device} root ${bucket}`
        : `tc qdisc add dev ${device} root handle 1: htb &&
           tc class add dev ${device} parent 1: classid 1:1 htb rate 10gbit burst 1mb cburst 1mb quantum 65536 &&
           tc qdisc add dev ${device} parent 1:1 ${bucket} &&
           tc filter add dev ${device} parent 1: protocol ip u32 match ip ${side} ${subnet} flowid 1:1`;
    const port = `port${this.#number}-${machine.address.split('.').at(-1)}`;
    await run(['sh', '-c', commands(port, 'src')]);
    await run([...machine.under, 'sh', '-c', commands('eth0', 'dst')]);
  }

  /** Sets the distance between any two locations. Call it once, before `locate`. */
  async setDistance({ roundTripMs, lossPercent }: Distance): Promise<void> {
    await becomeRouter();
    const line = { folder: this.folder, number: this.#number, delayMs: roundTripMs / 2 };
    const device = await startDelayLine({ ...line, selectors: [['iif', this.#switch]] }, this.#cleanUp);
    const isLost = `numgen random mod 100000 < ${Math.round(1000 * lossPercent)}`;
    const rules = `table ip distance${this.#number} {
      counter sent {}
      counter lost {}
      chain forward {
        type filter hook forward priority 0;
        iifname ${device} counter name sent ${isLost} counter name lost drop;
      }
    }`;
    await run(['nft', rules]);
  }

  /**
   * The machine then reaches those in other locations through the test's namespace, which delays and loses packets. A
   * machine without a location is close to all others.
   */
  async locate(machine: Machine, location: string): Promise<void> {
    const distant = [...this.#locations].filter(([, each]) => each !== location).map(([other]) => other);
    this.#locations.set(machine, location);
    const divert = (from: Machine, to: Machine) => route(from, 'add', to.address, 'via', this.ownAddress);
    await Promise.all(distant.flatMap((other) => [divert(machine, other), divert(other, machine)]));
  }

  /** The kernel passes several segments of a connection as one packet, so they are counted and lost together. */
  async crossings(): Promise<Crossings> {
    const read = async (name: string) =>
      Number(/packets (\d+)/.exec(await run(['nft', `list counter ip distance${this.#number} ${name}`]))?.[1]);
    return { lost: await read('lost'), sent: await read('sent') };
  }

  /** Makes all new connections use CUBIC, which is the default of Linux, whatever this machine has chosen. */
  async useCubic(): Promise<void> {
    const change = ['ip', 'route', 'change', `${this.#addressOf(0)}/24`, 'congctl', 'cubic', 'dev'];
    await run([...change, this.#switch]);
    for (const { under } of this.#machines) await run([...under, ...change, 'eth0']);
  }

  /** No packet passes between the two groups. */
  async cut(left: readonly Machine[], right: readonly Machine[]): Promise<void> {
    await Promise.all([this.dropPackets(left, right), this.dropPackets(right, left)]);
  }

  /** Like `cut`, but the machines have no route to each other, so new connections fail at once. */
  async removeRoutes(left: readonly Machine[], right: readonly Machine[]): Promise<void> {
    const remove = (from: readonly Machine[], to: readonly Machine[]) =>
      from.flatMap((machine) => to.map(({ address }) => route(machine, 'replace', 'unreachable', address)));
    for (const machine of [...left, ...right]) this.#withoutRoutes.add(machine);
    await Promise.all([...remove(left, right), ...remove(right, left)]);
  }

  /** Packets in the other direction still arrive, so a request can take effect although its answer is lost. */
  dropPackets(from: readonly Machine[], to: readonly Machine[]): Promise<void> {
    return addTo('silenced', from, to);
  }

  /** Like a wrong firewall rule: connections that `from` opens or has opened hang, and those that `to` opens work. */
  blockConnections(from: readonly Machine[], to: readonly Machine[]): Promise<void> {
    return addTo('blocked', from, to);
  }

  async heal(): Promise<void> {
    const flush = 'flush set ip cuts silenced; flush set ip cuts blocked';
    await Promise.all(this.#machines.map((machine) => nft(machine, flush)));
    await Promise.all([...this.#withoutRoutes].map((machine) => route(machine, 'flush', 'type', 'unreachable')));
    this.#withoutRoutes.clear();
  }

  /** Ends all programs and deletes all files. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#machines.map((machine) => machine.stop()));
    await this.#cleanUp.disposeAsync();
    await rm(this.folder, { recursive: true, force: true });
  }

  get #switch(): string {
    return `switch${this.#number}`;
  }

  /** The range 198.18.0.0/15 is reserved for tests (RFC 2544). */
  #addressOf(host: number): string {
    return `198.18.${this.#number}.${host}`;
  }
}

/** Returns a queueing discipline for `tc` that limits the rate. It queues packets for 20 ms, and then drops them. */
export function tokenBucket(megabitsPerSecond: number): string {
  return `tbf rate ${megabitsPerSecond}mbit burst 256kb latency 20ms`;
}

async function addTo(set: string, senders: readonly Machine[], receivers: readonly Machine[]): Promise<void> {
  const rule = `add element ip cuts ${set} { ${senders.map(({ address }) => address).join()} }`;
  await Promise.all(receivers.map((machine) => nft(machine, rule)));
}

/** The command runs outside the machine's processes, so that it is not paused or killed with them. */
async function nft(machine: Machine, rules: string): Promise<void> {
  await run(['nsenter', `--target=${machine.pid}`, '--net', 'nft', rules]);
}

async function route(machine: Machine, ...args: readonly string[]): Promise<void> {
  await run(['nsenter', `--target=${machine.pid}`, '--net', 'ip', 'route', ...args]);
}
