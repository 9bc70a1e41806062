/**
 * Merges the issues that have one cause.
 *
 * One failure, such as that of a rack, has an issue for each node, volume and member that it affects. Scripts get all
 * of these in `issues`. People get one for each cause: in `problems` and `warnings`, on a terminal and in the console.
 *
 * An issue is left out only while a problem that explains it is shown. Issues are merged only if they have the same
 * next step.
 */

import { sh } from '../../base/shell.ts';
import { counted } from '../../base/text/counted.ts';
import { isUrl } from '../storage/volume-location.ts';
import { type Issue, issue, messagesOf, type Offer } from './issues.ts';
import type { Absence, NodeStatus } from './site-status.ts';
import { withVolumeNames } from './volume-names.ts';

type Volume = { readonly id: string; readonly name: string; readonly path: string; readonly node?: string | undefined };
type Node = Pick<NodeStatus, 'name' | 'state' | 'address' | 'absence'>;

/** This is the part of a status that connects its issues. An edge has no volumes and no nodes. */
export type Findings = {
  readonly issues: readonly Issue[];
  readonly volumes?: readonly Volume[] | undefined;
  readonly nodes?: readonly Node[] | undefined;
};

/** An issue, with the volume and the node that it is about. */
type Placed = Issue & { readonly volume: Volume | undefined; readonly node: Node | undefined };
type Group = [Placed, ...Placed[]];

const maxNamed = 10;

/** Sets the issues of a status, and derives `problems` and `warnings`. Ids of volumes in the texts become names. */
export function withIssues<Status extends Omit<Findings, 'issues'>>(status: Status, all: readonly Issue[]) {
  const named = (text: string) => withVolumeNames(text, status.volumes ?? []);
  // Following other advice first, such as joining the missing nodes, could give up the writes of a second site.
  const rankOf = ({ code }: Issue) => Number(code !== 'site.duplicate');
  const ordered = all.toSorted((left, right) => rankOf(left) - rankOf(right));
  const issues = ordered.map((each) => ({
    ...each,
    message: named(each.message),
    commands: each.commands.map((command) => ({ ...command, line: named(command.line) })),
  }));
  const causes = causesOf({ ...status, issues });
  return { ...status, issues, problems: messagesOf(causes, 'problem'), warnings: messagesOf(causes, 'warning') };
}

/** Returns the status with further issues at the end. */
export function addIssues<Status extends Findings>(status: Status, more: readonly Issue[]) {
  return withIssues(status, [...status.issues, ...more]);
}

/** Returns the issues that another one explains. */
export function effectsAmong(findings: Findings): Set<Issue> {
  const { all, isEffect } = relate(findings);
  const verdicts = all.map(isEffect);
  return new Set(findings.issues.filter((_, at) => verdicts[at]));
}

function relate({ issues, volumes = [], nodes = [] }: Findings) {
  const volumesById = new Map(volumes.map((volume) => [volume.id, volume]));
  const nodesByName = new Map(nodes.map((node) => [node.name, node]));
  const all = issues.map((each): Placed => {
    const { volume = '', member = '', node = member } = each.about;
    return { ...each, volume: volumesById.get(volume), node: nodesByName.get(node) };
  });
  const byCode = Map.groupBy(all, ({ code }) => code);
  const isEffect = (effect: Placed) =>
    possibleCauses[effect.code]?.some((code) => byCode.get(code)?.some((cause) => isAtSamePlace(cause, effect)));
  return { all, byCode, isEffect };
}

/** Returns one issue for each cause, in the original order. */
export function causesOf(findings: Findings): Issue[] {
  const { all, byCode, isEffect } = relate(findings);
  const groups: { readonly members: Group; readonly accepts: (other: Placed) => boolean }[] = [];
  for (const each of all.filter((found) => !isEffect(found))) {
    const group = groups.find(({ members: [first], accepts }) => first.code === each.code && accepts(each));
    if (group === undefined) groups.push({ members: [each], accepts: likenessOf(each) });
    else group.members.push(each);
  }
  return groups.map(({ members }) =>
    isAbsence(members[0]) ? describeAbsent(members, byCode.get('catalog.member_down') ?? []) : describeAlike(members),
  );
}

/** For each effect, these are the problems that explain it if they are about the same volume or node. */
const possibleCauses: Partial<Record<Issue['code'], readonly Issue['code'][]>> = {
  'catalog.copy_failed': ['node.down', 'node.left_out', 'volume.offline', 'volume.full', 'catalog.old'],
  'catalog.journal_failed': ['volume.offline'],
  'catalog.member_down': ['node.down'],
  'volume.filling': ['volume.full'],
};

function isAtSamePlace(cause: Placed, { code, about, volume }: Placed): boolean {
  // An old catalog is not copied to any volume.
  if (cause.code === 'catalog.old') return true;
  if (cause.about.volume !== undefined) return cause.about.volume === about.volume;
  // The issue of a member is about a node only if that node runs it. An external etcd must be started separately.
  if (code === 'catalog.member_down') return isAbsence(cause) && about.node === cause.about.node;
  return volume !== undefined && !isUrl(volume.path) && volume.node === cause.about.node;
}

function isAbsence({ code, node }: Placed): boolean {
  return (code === 'node.down' || code === 'node.left_out') && node?.state === 'down';
}

/** Returns a test for whether another issue with the same code says the same about another subject. */
function likenessOf(first: Placed): (other: Placed) => boolean {
  if (isAbsence(first)) return (other) => isAbsence(other) && outlookOf(other) === outlookOf(first);
  const names = namesOf(first);
  const known = names.flatMap((name) => name || []).toSorted((left, right) => right.length - left.length);
  if (known.length === 0) return () => false;
  // Harmless pattern: It is a list of a few escaped names.
  const pieces = first.message.split(new RegExp(`(?<!\\w)(${known.map(escaped).join('|')})(?!\\w)`));
  return (other) => {
    const otherNames = namesOf(other);
    let rest = other.message;
    for (const piece of pieces) {
      // A name may also be an ordinary word, so the other issue can have either.
      const choices = [piece, otherNames[names.indexOf(piece)] ?? piece].filter((each) => rest.startsWith(each));
      if (choices.length === 0) return false;
      rest = rest.slice(Math.max(...choices.map(({ length }) => length)));
    }
    return rest === '';
  };
}

function outlookOf({ code, node }: Placed): string | undefined {
  return code === 'node.down' ? node?.absence?.obstacle : undefined;
}

function namesOf({ about, volume, node }: Placed): (string | undefined)[] {
  return [volume?.name, volume?.path, about.node, node?.address || undefined, about.member, about.edge, about.job];
}

function escaped(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
}

function describeAlike([first, ...others]: Group): Issue {
  const { volume: _, node: __, ...shown } = first;
  const subjects = new Set(others.map(subjectOf));
  subjects.delete(subjectOf(first));
  if (subjects.size === 0) return shown;
  const more = issue(first.code, {}, (_, show) => {
    return `The same applies to ${listed([...subjects])}; see ${show('copyset status --details')}.`;
  });
  const message = `${shown.message.replace(/\.?$/, '.')} ${more.message}`;
  return { ...shown, message, commands: [...shown.commands, ...more.commands] };
}

function subjectOf({ about: { node, member, edge, job }, volume }: Placed): string {
  const parts = [volume && `volume ${volume.name}`, job && `job "${job}"`, edge && `edge ${edge}`];
  return [...parts, node ? `node ${node}` : member && `member ${member}`].filter(Boolean).join(' on ');
}

function listed(names: readonly string[]): string {
  const more = names.length > maxNamed ? [counted(names.length - maxNamed, 'other')] : [];
  return new Intl.ListFormat('en-GB').format([...names.slice(0, maxNamed), ...more]);
}

function describeAbsent(group: Group, downMembers: readonly Placed[]): Issue {
  const [{ code, about, message }] = group;
  const nodes = group.flatMap(({ node }) => node ?? []);
  const names = nodes.map(({ name }) => name);
  if (code === 'node.left_out') return leftOutIssue(names);
  const [soonest] = nodes
    .flatMap(({ absence }) => absence ?? [])
    .toSorted((left, right) => (left.lostInMs ?? 0) - (right.lostInMs ?? 0));
  const problem =
    group.length === 1
      ? message
      : `Nodes ${listed(names)} are down, so their volumes are offline. Start them again; each then gets the copies ` +
        `that it has missed.${describeAbsence(soonest, 'each')}`;
  const voters = names.filter((name) => downMembers.some((member) => member.about.node === name));
  const ofVoters = (offer: Offer) =>
    ` etcd is down on ${listed(voters)} too, so stop no other node that has a member. ` +
    `If node ${voters[0]} is gone for good, add a new node and run ` +
    `${offer(sh`copyset node replace ${voters[0] ?? 'NODE'} NEW`)}.`;
  return issue(code, about, (offer) => problem + (voters.length === 0 ? '' : ofVoters(offer)));
}

/** Returns a sentence, with a space before it, about what happens if one node or each of several stays down. */
export function describeAbsence(absence: Absence | undefined, subject: 'it' | 'each' = 'it'): string {
  if (absence?.obstacle !== undefined)
    return ` The site waits for ${subject === 'it' ? 'it' : 'each of them'}, because ${absence.obstacle}.`;
  if (absence?.lostInMs === undefined) return '';
  const delay = counted(Math.max(1, Math.ceil(absence.lostInMs / 60_000)), 'minute');
  return subject === 'it'
    ? ` Otherwise its copies are restored on the other nodes in ${delay}.`
    : ` Otherwise the site begins to restore their copies on the other nodes in ${delay}.`;
}

/** Starting such a node does not help, because it serves nothing until it has joined again. */
export function leftOutIssue(names: readonly string[]): Issue {
  const isOne = names.length === 1;
  return issue(
    'node.left_out',
    { node: names[0] },
    (offer) =>
      `${isOne ? `Node ${names[0]} has` : `Nodes ${listed(names)} have`} been missing since the catalog was ` +
      `recovered, so ${isOne ? 'its' : 'their'} volumes are offline. If clients have written there since, first ` +
      `rescue those writes as docs/operating/second-site.md describes. Run ${offer('copyset node invite')}. If a ` +
      'machine still has its disks, stop Copyset there, join with that invitation and --force, and start it again. ' +
      `Otherwise let a new machine join, and run ${offer(sh`copyset node replace ${names[0] ?? 'NODE'} NEW`)}` +
      (isOne ? '.' : ', or the same for the other nodes.'),
  );
}
