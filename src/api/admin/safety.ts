/** Says in one sentence whether the data is safe. The list of problems has the details and the next steps. */

import { counted } from '../../base/counted.ts';
import type { Safety, StoreStatus, VolumeStatus } from '../../clients/admin/contract.ts';
import { describeLoss } from './problems.ts';
import { offlineWithNode } from './site-status.ts';

export type SafetyFacts = Pick<
  StoreStatus,
  'lost' | 'underReplicatedBlocks' | 'volumes' | 'catalog' | 'state' | 'nodes' | 'database'
> & {
  /** The number of copies that blocks get in each bucket, or in a new bucket if there are no buckets. */
  readonly copies: readonly number[];
  /** Whether all volumes are on one file system. */
  readonly sharesOneDisk: boolean;
  /** The degradation that a feature reports, as the end of a sentence. */
  readonly featureDegradation?: string | undefined;
};

export function judgeSafety(facts: SafetyFacts): { readonly summary: string; readonly safety: Safety } {
  const { lost, volumes } = facts;
  const offline = volumes.filter(({ state }) => state === 'gone' || state === 'suspect');
  if (lost === undefined)
    return { safety: 'unknown', summary: 'Some of your data may be lost; the search for affected objects is running.' };
  if (lost.objects > 0) {
    const objects = counted(lost.objects, 'object has', 'objects have');
    const summary =
      offline.length === 0
        ? `Data is lost: ${describeLoss(lost)}.`
        : `Data is lost unless ${volumesComePhrase(offline)} back: ${objects} no other copy.`;
    return { safety: 'lost', summary };
  }
  const degradation = describeDegradation(facts, offline) ?? facts.featureDegradation;
  if (degradation !== undefined)
    return { safety: 'degraded', summary: `Your data is intact but not fully protected: ${degradation}.` };
  return { safety: 'safe', summary: describeSafe(facts) };
}

/** Returns a subject with its verb, such as `volume v2 comes` or `3 volumes come`. */
function volumesComePhrase(volumes: readonly VolumeStatus[]): string {
  return volumes.length === 1 ? `volume ${volumes[0]?.name} comes` : `${volumes.length} volumes come`;
}

function describeDegradation(facts: SafetyFacts, offline: readonly VolumeStatus[]): string | undefined {
  const { underReplicatedBlocks, catalog, database, nodes = [] } = facts;
  const withNode = offlineWithNode(offline, nodes);
  const away = [...new Set(withNode.map(({ node }) => node))];
  if (away.length > 0 && withNode.length === offline.length)
    return away.length === 1 ? `node ${away[0]} is offline` : `${away.length} nodes are offline`;
  if (offline.length === 1) return `volume ${offline[0]?.name} is offline`;
  if (offline.length > 1) return `${offline.length} volumes are offline`;
  if (underReplicatedBlocks > 0) return `${counted(underReplicatedBlocks, 'block waits', 'blocks wait')} for repair`;
  if (database?.members.some(({ state, counts }) => counts && state !== 'up'))
    return "a server of the catalog's database does not work";
  const isBroken = catalog.journals.some(({ state, damage }) => state !== 'ok' || damage !== undefined);
  return isBroken ? 'a copy of the metadata waits for repair' : undefined;
}

function describeSafe({ copies, volumes, catalog, sharesOneDisk, state, nodes, database }: SafetyFacts): string {
  const fewest = Math.min(...copies);
  if (fewest === 0) return 'The store has no volumes for data yet.';
  if (fewest === 1) {
    const which = copies.every((each) => each === 1) ? 'it has' : 'some buckets have';
    return `Your data is intact, but not safe from a disk failure: ${which} only one copy.`;
  }
  if (catalog.journals.length === 1)
    return 'Your data is intact, but not safe from a disk failure: the metadata has only one copy.';
  const amount = copies.every((each) => each === fewest) ? fewest : `at least ${fewest}`;
  const start = `Your data is safe: every block has ${amount} copies`;
  if (state === 'read-only') return `${start}, but writes are rejected.`;
  if (nodes?.some(({ disks }) => disks === 'lost')) return `${start}, but a lost node should be replaced.`;
  if (volumes.some(({ isLost }) => isLost)) return `${start}, but a lost volume should be replaced.`;
  if (database?.redundancy === 'none') return `${start}, but the catalog has no redundancy.`;
  return sharesOneDisk ? `${start}, but note that all volumes share one disk.` : `${start}.`;
}
