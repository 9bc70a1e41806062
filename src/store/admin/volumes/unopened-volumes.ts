/**
 * Corrects the status for volumes that look offline although they are intact: they are being opened, they are withheld,
 * or they have a successor that a restored catalog does not list. The usual advice would give up their data.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { withIssues } from '../../../contracts/admin/causes.ts';
import type { StoreStatus, VolumeStatus } from '../../../contracts/admin/contract.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { WithheldVolume } from '../../../contracts/admin/old-catalog.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import type { NodeReport, UnlistedVolume } from '../../cluster/node-calls.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { withheldProblem, withheldVolumes } from './withheld-volumes.ts';

type UnopenedVolumes = {
  /** The ids of the volumes in storage engines that some node is opening. */
  readonly opening: readonly string[];
  readonly withheld: readonly WithheldVolume[];
  readonly unlisted: readonly UnlistedVolume[];
  readonly isCatalogOld: boolean;
};

/** `reason` replaces that of the volume which the issue is about. */
type Explanation = { readonly issue: Issue; readonly reason?: string };

/** `reports` are those of all nodes, including this one. */
export async function findUnopened(
  { storage, history }: ServiceDependencies,
  reports: readonly NodeReport[],
  call: CallOptions,
): Promise<UnopenedVolumes> {
  return {
    opening: reports.flatMap(({ opening = [] }) => opening),
    withheld: await withheldVolumes(storage, call),
    unlisted: reports.flatMap(({ unlisted = [] }) => unlisted),
    isCatalogOld: history.isOld,
  };
}

export function explainUnopened(status: StoreStatus, facts: UnopenedVolumes): StoreStatus {
  const { withheld } = facts;
  const opening = status.volumes
    .filter((volume) => isAway(volume) && facts.opening.includes(volume.id))
    .filter(({ id }) => !withheld.some(({ volume }) => volume === id));
  const explanations = [
    ...withheld.map((each) => ({ issue: withheldProblem(each), reason: 'It was used with another catalog.' })),
    ...opening.map(explainOpening),
    ...explainUnlisted(status, facts),
  ];
  if (explanations.length === 0) return status;
  const reasons = new Map(explanations.map((each) => [each.issue.about.volume, each.reason]));
  // Whether data is lost is unknown until these volumes are open.
  const isUnknown = withheld.length > 0 || (opening.length > 0 && status.lost?.objects !== 0);
  const isWrong = ({ code, about }: Issue) =>
    code === 'volume.offline' || code === 'volume.lost'
      ? reasons.has(about.volume)
      : isUnknown && (code === 'data.lost' || code === 'data.searching');
  const volumes = status.volumes.map((each) =>
    reasons.has(each.id) ? { ...each, reason: reasons.get(each.id) } : each,
  );
  const summary =
    withheld.length > 0
      ? `This catalog is a copy: ${counted(withheld.length, 'volume was', 'volumes were')} last used by another site.`
      : `Some data cannot be read yet, because ${counted(opening.length, 'volume is', 'volumes are')} being opened.`;
  const corrected = { ...status, volumes, ...(isUnknown && { summary, safety: 'unknown' as const, lost: undefined }) };
  const others = status.issues.filter((each) => !isWrong(each));
  return withIssues(corrected, [...explanations.map((each) => each.issue), ...others]);
}

function isAway({ state }: VolumeStatus): boolean {
  return state === 'gone' || state === 'suspect';
}

function explainOpening({ id, node, path }: VolumeStatus): Explanation {
  const reason = 'It is being opened, which can take two minutes if its storage engine is slow.';
  return { reason, issue: issue('volume.offline', { volume: id, node }, `Volume ${id} at ${path}: ${reason}`) };
}

/**
 * An unlisted volume takes the place of a missing disk of its node, preferably the one that had its path. Without such
 * a disk, it may simply have been removed while its node was down, so it is reported only if it may be needed.
 */
function explainUnlisted({ volumes, lost }: StoreStatus, { unlisted, isCatalogOld }: UnopenedVolumes): Explanation[] {
  const missing = new Set(
    volumes.filter((volume) => !isUrl(volume.path) && (volume.state === 'gone' || volume.isLost)),
  );
  const isAtItsPath = (old: VolumeStatus, { node, path }: UnlistedVolume) => old.node === node && old.path === path;
  return unlisted.flatMap((found) => {
    const isFree = (old: VolumeStatus) => old.node === found.node && !unlisted.some((each) => isAtItsPath(old, each));
    const old = [...missing].find((each) => isAtItsPath(each, found)) ?? [...missing].find(isFree);
    if (old === undefined || isUrl(found.path))
      return isCatalogOld || (lost?.objects ?? 0) > 0 ? { issue: addedLater(found) } : [];
    missing.delete(old);
    return { issue: replacedLater(old, found), reason: `The catalog does not list its successor at ${found.path}.` };
  });
}

function addedLater({ id, node, path }: UnlistedVolume): Issue {
  return issue(
    'volume.unlisted',
    { volume: id, node },
    (offer) =>
      `${path} is a volume of this store that the catalog does not list, so its blocks cannot be read. To use it, ` +
      `run ${offer(sh`copyset volume add ${path}`, { node })}${onNode(node)}.`,
  );
}

function replacedLater({ id }: VolumeStatus, { node, path }: UnlistedVolume): Issue {
  return issue(
    'volume.unlisted',
    { volume: id, node },
    (offer) =>
      `Volume ${id} is missing, and ${path} is a volume of this store that the catalog does not list. The catalog ` +
      'is probably from before that disk was replaced. To use the new disk with its data, run ' +
      `${offer(sh`copyset volume replace ${id} ${path}`, { node })}${onNode(node)}.`,
  );
}

function onNode(node: string | undefined): string {
  return node === undefined ? '' : ` on node ${node}`;
}
