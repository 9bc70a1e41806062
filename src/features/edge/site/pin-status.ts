/** Decides from the reports of an edge's machines how far its pins are loaded. */

import { sh } from '../../../base/shell.ts';
import type { EdgeStatus, SitePinStatus, UnmetPinReason } from '../../../contracts/admin/edge-service.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { SitePins } from '../../../store/catalog/records/attachment.ts';
import { printPath } from './pin-path.ts';
import type { PinsReport } from './reports.ts';

/** A member of a fleet, or an edge on one machine. */
type Machine = {
  readonly name: string;
  readonly isSilent: boolean;
  readonly isDuplicate?: boolean;
  /** The other members that do not answer this one. */
  readonly missedProbe?: readonly string[] | undefined;
  readonly report: PinsReport | undefined;
};

/** An edge on one machine has no `listDigest`. */
export type Machines = { readonly machines: readonly Machine[]; readonly listDigest: string | undefined };

/** The result is in the order of the pins. */
export function judgePins({ revision, list }: SitePins, { machines, listDigest }: Machines): SitePinStatus[] {
  // With other pins or another list of members, a machine had to keep other blocks.
  const isCurrent = (report: PinsReport) => report.revision === revision && report.listDigest === listDigest;
  const known = new Set(machines.map(({ name }) => name));
  const unreachable = new Set(machines.flatMap(({ isSilent, missedProbe = [] }) => (isSilent ? [] : missedProbe)));
  return list.map((pin, at) => {
    const isShared = !pin.isOnAll && machines.some(({ name }) => !pin.machines.includes(name));
    const gone = pin.isOnAll ? [] : pin.machines.filter((name) => !known.has(name));
    const unmet: SitePinStatus['unmet'][number][] = gone.map((machine) => ({ machine, obstacle: 'gone' }));
    const waitsFor: string[] = [];
    let [bytes, missingBytes, isLoading] = [0, 0, false];
    for (const machine of machines) {
      const { name, report } = machine;
      const progress = report !== undefined && isCurrent(report) ? report.list[at] : undefined;
      const state = stateOf(machine, progress, revision);
      const ownBytes = progress?.bytes ?? 0;
      bytes += ownBytes;
      missingBytes += state === 'silent' ? ownBytes : Math.min(ownBytes, progress?.missingBytes ?? 0);
      if (state === 'unreported') waitsFor.push(name);
      else if (state === 'loading') isLoading = true;
      else if (state !== 'loaded') unmet.push({ machine: name, obstacle: state });
      else if (isShared && unreachable.has(name)) unmet.push({ machine: name, obstacle: 'unreachable' });
    }
    const endState = unmet.length > 0 ? 'unmet' : 'loaded';
    const state = isLoading || waitsFor.length > 0 ? 'loading' : endState;
    const whole = pin.isOnAll ? ['all'] : pin.machines;
    return { location: printPath(pin), machines: whole, state, bytes, missingBytes, waitsFor, unmet };
  });
}

function stateOf(
  { isSilent, isDuplicate, report }: Machine,
  progress: PinsReport['list'][number] | undefined,
  revision: string,
) {
  if (isSilent) return 'silent';
  // The report is that of only one of the machines.
  if (isDuplicate) return 'duplicate';
  if (report === undefined) return 'unreported';
  if (progress === undefined) return report.isFailing && report.revision === revision ? 'failing' : 'unreported';
  const { missingBytes, excessBytes, uncacheableBytes } = progress;
  if (missingBytes > excessBytes + uncacheableBytes) return report.isFailing ? 'failing' : 'loading';
  if (excessBytes > 0) return 'full';
  return uncacheableBytes > 0 ? 'encrypted' : 'loaded';
}

const explanations: Readonly<Record<UnmetPinReason, (names: string) => string>> = {
  silent: (names) => `The edge is silent on ${names}; check that it runs there and can reach this site.`,
  full: (names) => `The cache is full on ${names}; raise --budget there, or unpin something.`,
  failing: (names) => `Loading fails on ${names}; the edge's log there says why.`,
  encrypted: () => 'Some objects are encrypted with keys of their clients, so no edge can cache them.',
  duplicate: (names) => `Several machines are named ${names}; restart each with its own --machine.`,
  unreachable: (names) => `Other members cannot reach ${names}; open the member port there, or set --member-address.`,
  gone: (names) => `The fleet no longer has ${names}; start the edge there, or warm up again with other --machines.`,
};

/** Returns a sentence for each reason. */
export function explainUnmet({ unmet }: SitePinStatus): string {
  const groups = [...Map.groupBy(unmet, ({ obstacle }) => obstacle)];
  return groups.map(([kind, each]) => explanations[kind](printNames(each.map(({ machine }) => machine)))).join(' ');
}

const maxPrintedNames = 8;

export function printNames(names: readonly string[]): string {
  const rest = names.length > maxPrintedNames ? ` and ${names.length - maxPrintedNames} more` : '';
  return names.slice(0, maxPrintedNames).join(', ') + rest;
}

/** These reasons have warnings of their own, and do not justify removing a pin. */
const warnedElsewhere: readonly UnmetPinReason[] = ['silent', 'duplicate', 'unreachable'];

export function warnAboutPins({ name, pins = [] }: EdgeStatus): Issue[] {
  return pins
    .filter(({ unmet }) => unmet.some(({ obstacle }) => !warnedElsewhere.includes(obstacle)))
    .map((pin) =>
      issue('edge.warmup_unmet', { edge: name }, (offer) => {
        const evict = offer(sh`copyset warmup ${pin.location} --edge ${name} --evict`);
        return `Edge ${name} cannot load all of a pin. ${explainUnmet(pin)} To remove the pin, run ${evict}.`;
      }),
    );
}
