/** The links between the machines: which packets pass, and how long they travel. */
import type { Crossings, Distance } from '../../support/distance.ts';
import type { VirtualMachine } from '../machine.ts';
import { random } from '../random.ts';
import { nowMs } from '../scheduler.ts';

type Machines = readonly VirtualMachine[];
/** The receivers to which a rule applies, for each sender. */
type Rules = Map<VirtualMachine, Set<VirtualMachine>>;
/** All connections of a machine share its link. Each direction is busy until its own time. */
type SlowLink = { readonly bytesPerMs: number; readonly busyUntilMs: { in: number; out: number } };

const silenced: Rules = new Map();
const blocked: Rules = new Map();
const unrouted: Rules = new Map();
const slowLinks = new Map<VirtualMachine, SlowLink>();
const withoutPower = new Set<VirtualMachine>();
const locations = new Map<VirtualMachine, string>();
const crossed = { sent: 0, lost: 0 };
let distance: Distance = { roundTripMs: 0, lossPercent: 0 };

const packetBytes = 1448;
/** Linux waits at least this long for an acknowledgment, and twice as long after each further loss. */
export const minRetransmissionMs = 200;
/** The sender notices a loss without a timeout if this many later packets arrive. */
const packetsForFastRetransmit = 3;

/** Packets in the other direction still arrive, so a request can take effect although its answer is lost. */
export function dropPackets(from: Machines, to: Machines): void {
  addRules(silenced, from, to);
}

/** Like a wrong firewall rule: connections that `from` opens or has opened hang, and those that `to` opens work. */
export function blockConnections(from: Machines, to: Machines): void {
  addRules(blocked, from, to);
}

/** No packet passes between the two groups, and new connections fail at once. */
export function removeRoutes(left: Machines, right: Machines): void {
  for (const rules of [silenced, unrouted]) {
    addRules(rules, left, right);
    addRules(rules, right, left);
  }
}

export function hasRoute(from: VirtualMachine, to: VirtualMachine): boolean {
  return !unrouted.get(from)?.has(to);
}

function addRules(rules: Rules, from: Machines, to: Machines): void {
  for (const sender of from) rules.set(sender, new Set([...(rules.get(sender) ?? []), ...to]));
}

/** Ends the effects of `dropPackets`, `blockConnections` and `removeRoutes`. */
export function heal(): void {
  silenced.clear();
  blocked.clear();
  unrouted.clear();
}

/** Limits the machine's link in both directions. A gigabit or more counts as no limit. */
export function limit(machine: VirtualMachine, megabitsPerSecond: number): void {
  if (megabitsPerSecond >= 1000) slowLinks.delete(machine);
  else slowLinks.set(machine, { bytesPerMs: megabitsPerSecond * 125, busyUntilMs: { in: 0, out: 0 } });
}

/** Sets the distance between any two locations. */
export function setDistance(between: Distance): void {
  distance = between;
}

/** A machine without a location is close to all others. */
export function locate(machine: VirtualMachine, location: string): void {
  locations.set(machine, location);
}

export function crossings(): Crossings {
  return { ...crossed };
}

/**
 * A machine without power neither answers nor refuses. Turn the power off before its processes end, so that their peers
 * learn nothing until they send to the machine after its next start.
 */
export function setPower(machine: VirtualMachine, isOn: boolean): void {
  if (isOn) withoutPower.delete(machine);
  else withoutPower.add(machine);
}

export function hasPower(machine: VirtualMachine): boolean {
  return !withoutPower.has(machine);
}

/** Whether a packet arrives. `isFromCaller` says that its sender has opened the connection. */
export function passes(from: VirtualMachine, to: VirtualMachine, isFromCaller: boolean): boolean {
  if (!hasPower(from) || !hasPower(to)) return false;
  if (from === to) return true;
  return !silenced.get(from)?.has(to) && !(isFromCaller && blocked.get(from)?.has(to));
}

/** Whether `from` can open a connection to `to`, and gets answers on it. */
export function connects(from: VirtualMachine, to: VirtualMachine): boolean {
  return passes(from, to, true) && passes(to, from, false);
}

/** Returns the travel time of a message that is sent now. On a slow link, the call also delays later messages. */
export function travelMs(from: VirtualMachine, to: VirtualMachine, bytes = 0): number {
  // A few messages are late, so that those of other connections overtake them.
  const latencyMs = 0.2 + random() * (random() < 0.01 ? 30 : 1);
  if (from === to) return latencyMs / 4;
  const [here, there] = [locations.get(from), locations.get(to)];
  const distanceMs = here === undefined || there === undefined || here === there ? 0 : cross(bytes);
  return latencyMs + distanceMs + Math.max(occupy(from, 'out', bytes), occupy(to, 'in', bytes));
}

/** Returns the time until all packets of a message have reached another location. TCP sends a lost one again. */
function cross(bytes: number): number {
  const { roundTripMs, lossPercent } = distance;
  const isLost = () => {
    crossed.sent++;
    return 100 * random() < lossPercent;
  };
  let longestWaitMs = 0;
  for (let later = Math.floor(bytes / packetBytes); later >= 0; later--) {
    let waitMs = 0;
    for (let losses = 0; isLost(); losses++) {
      crossed.lost++;
      const isFast = losses === 0 && later >= packetsForFastRetransmit;
      waitMs += isFast ? roundTripMs : (roundTripMs + minRetransmissionMs) * 2 ** losses;
    }
    longestWaitMs = Math.max(longestWaitMs, waitMs);
  }
  return roundTripMs / 2 + longestWaitMs;
}

function occupy(machine: VirtualMachine, direction: 'in' | 'out', bytes: number): number {
  const link = slowLinks.get(machine);
  if (link === undefined) return 0;
  link.busyUntilMs[direction] = Math.max(link.busyUntilMs[direction], nowMs()) + bytes / link.bytesPerMs;
  return link.busyUntilMs[direction] - nowMs();
}

/** The bytes that a connection sends at once. On a slow link they take 10 ms, so that others can send in between. */
export function burstBytes(from: VirtualMachine, to: VirtualMachine): number {
  const rateOf = (machine: VirtualMachine) => slowLinks.get(machine)?.bytesPerMs ?? Number.POSITIVE_INFINITY;
  return Math.min(65_536, Math.ceil(10 * Math.min(rateOf(from), rateOf(to))));
}
