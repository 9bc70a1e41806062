/** Says in one sentence whether the data is safe. The list of problems has the details and the next steps. */

import { isLoopback } from '../../../base/net/loopback.ts';
import { hostOf } from '../../../base/net/own-address.ts';
import { counted } from '../../../base/text/counted.ts';
import type { CatalogDatabase } from '../../../contracts/admin/catalog-database.ts';
import type { ClassStatus } from '../../../contracts/admin/class-status.ts';
import type { Safety, StoreStatus, VolumeStatus } from '../../../contracts/admin/contract.ts';
import { linksOf } from '../../../contracts/admin/replication-status.ts';
import { codeOfClass } from '../../../contracts/storage/erasure-code.ts';
import { describeLoss } from './problems.ts';
import { offlineWithNode } from './site-status.ts';

export type SafetyFacts = Pick<
  StoreStatus,
  | 'lost'
  | 'repairSummary'
  | 'underReplicatedBlocks'
  | 'volumes'
  | 'catalog'
  | 'catalogCopies'
  | 'state'
  | 'nodes'
  | 'database'
  | 'classes'
  | 'group'
  | 'replication'
> & {
  readonly bucketCount: number;
  /** The number of copies that blocks get in each bucket with copies, or in a new bucket if there are no buckets. */
  readonly copies: readonly number[];
  /** Whether all volumes are on one disk. */
  readonly sharesOneDisk: boolean;
  /** Whether some coded blocks cannot be read without one of several nodes. */
  readonly dependsOnOneNode?: boolean;
  /** The degradation that a feature reports, as the end of a sentence. */
  readonly featureDegradation?: string | undefined;
  /** The harm that one disk can do according to a feature, as the end of a sentence. */
  readonly featureExposure?: string | undefined;
};

type Judgment = { readonly summary: string; readonly safety: Safety };

export function judgeSafety(facts: SafetyFacts): Judgment {
  const { safety, summary } = judge(facts);
  return { safety, summary: [summary, ...describeAges(facts)].join(' ') };
}

export function atBestDegraded(safety: Safety): Safety {
  return safety === 'safe' || safety === 'exposed' ? 'degraded' : safety;
}

function* describeAges({ lost, repairSummary }: SafetyFacts): Generator<string> {
  if (lost?.ageMs !== undefined)
    yield `The last search for lost data began ${counted(Math.round(lost.ageMs / 60_000), 'minute')} ago.`;
  if (repairSummary === undefined) return;
  const { readPercent, ageMs } = repairSummary;
  const state = readPercent < 100 ? `${readPercent} % complete` : `${counted(Math.ceil(ageMs / 1000), 'second')} old`;
  yield `The summary of the repair queue is ${state}, so more blocks may lack copies.`;
}

function judge(facts: SafetyFacts): Judgment {
  const { lost, volumes } = facts;
  const offline = volumes.filter(({ state }) => state === 'gone' || state === 'suspect');
  if (lost === undefined)
    return { safety: 'unknown', summary: 'Some of your data may be lost; the search for affected objects is running.' };
  if (lost.objects > 0) {
    const objects = counted(lost.objects, 'object has', 'objects have');
    const lostUnless = `lost unless ${volumesComePhrase(offline)} back`;
    const whileOffline = codedClasses(facts).some(({ survives }) => survives.volumes < 0)
      ? `Data is unreadable, and ${lostUnless}: ${objects} too few fragments or copies.`
      : `Data is ${lostUnless}: ${objects} no other copy.`;
    const summary = offline.length === 0 ? `Data is lost: ${describeLoss(lost)}.` : whileOffline;
    return { safety: 'lost', summary };
  }
  const degradation = describeDegradation(facts, offline) ?? facts.featureDegradation;
  if (degradation !== undefined)
    return { safety: 'degraded', summary: `Your data is intact but not fully protected: ${degradation}.` };
  const exposure = describeExposure(facts) ?? describeSharedMachine(facts);
  if (exposure !== undefined) return { safety: 'exposed', summary: exposure };
  if (facts.featureExposure !== undefined)
    return { safety: 'exposed', summary: `Your data is intact, but ${facts.featureExposure}.` };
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
  if (database?.members.some(({ damage }) => damage !== undefined)) return 'a member of etcd is damaged';
  if (database?.members.some(({ state, counts }) => counts && state !== 'up'))
    return "a server of the catalog's database does not work";
  const isBroken = catalog.journals.some(({ state, damage }) => state !== 'ok' || damage !== undefined);
  if (isBroken) return 'a copy of the metadata waits for repair';
  const short = codedClasses(facts).find(
    ({ classId, survives }) =>
      survives.volumes < Math.min(codeOfClass(classId)?.parity ?? 0, catalog.survivesVolumes ?? Infinity),
  );
  if (short !== undefined) return `blocks with the code ${short.name} may lack fragments`;
  const exposed = codedClasses(facts).find(({ survives }) => survives.volumes === 0);
  if (exposed !== undefined) return `with the code ${exposed.name}, no disk may fail`;
  const isInDoubt = facts.volumes.length > 0 && facts.classes.some(({ survives }) => survives.volumes < 0);
  return isInDoubt ? 'the copies of some blocks are not confirmed yet' : undefined;
}

function codedClasses({ classes }: SafetyFacts): ClassStatus[] {
  return classes.filter(({ erasure }) => erasure !== undefined);
}

/** Returns what every block has, such as `3 copies or the code 4+2`. */
function describeRedundancy(facts: SafetyFacts): string {
  const { copies } = facts;
  const fewest = Math.min(...copies);
  const amount = copies.every((each) => each === fewest) ? fewest : `at least ${fewest}`;
  const codes = new Set(codedClasses(facts).map(({ erasure }) => `the code ${erasure}`));
  return [...(copies.length > 0 ? [`${amount} copies`] : []), ...codes].join(' or ');
}

/**
 * Says which buckets have a copy elsewhere, as in `west has a copy of every bucket`. A copy counts once it has been
 * complete, and only while it is reachable and follows the changes.
 */
function describeOtherSites({ group, replication = [], bucketCount }: SafetyFacts): string | undefined {
  const copies = linksOf(replication)
    .map((link) => ({ ...link, name: link.to === group?.self ? link.from : link.to }))
    .filter(({ state, watermarkMs }) => (state === 'in-sync' || state === 'catching-up') && watermarkMs !== undefined);
  const [first, ...others] = new Set(copies.map(({ name }) => name));
  if (first === undefined) return undefined;
  const count = new Set(copies.map(({ bucket }) => bucket)).size;
  const which = count >= bucketCount ? 'every bucket' : `${count} of ${counted(bucketCount, 'bucket')}`;
  const [subject, has, is] = others.length === 0 ? [first, 'has', 'is'] : ['other sites', 'have', 'are'];
  const lags = copies.some(({ state }) => state === 'catching-up');
  return `${subject} ${lags ? `${is} still copying` : `${has} a copy of`} ${which}`;
}

function describeSingleCopy(facts: SafetyFacts, subject: string): string {
  const elsewhere = describeOtherSites(facts);
  if (elsewhere === undefined)
    return `Your data is intact, but not safe from a disk failure: ${subject} only one copy.`;
  const here = subject === 'it has' ? 'the data has' : subject;
  return `Your data is intact, and ${elsewhere}. In this site, ${here} one copy.`;
}

/** Returns undefined unless the loss of one disk could lose acknowledged writes. */
function describeExposure(facts: SafetyFacts): string | undefined {
  const { copies, catalog, sharesOneDisk, database } = facts;
  const fewest = Math.min(...copies);
  if (fewest === 0) return 'The store has no volumes for data yet.';
  if (fewest === 1) {
    const which =
      copies.every((each) => each === 1) && codedClasses(facts).length === 0 ? 'it has' : 'some buckets have';
    return describeSingleCopy(facts, which);
  }
  if (catalog.journals.length === 1) return describeSingleCopy(facts, 'the metadata has');
  const isLogged = facts.catalogCopies?.some(({ hasEveryCommit }) => hasEveryCommit) === true;
  if (database !== undefined && hasOneServer(database) && !isLogged)
    return describeSingleCopy(facts, 'the latest metadata has');
  if (!sharesOneDisk) return undefined;
  return `Your data is intact: every block has ${describeRedundancy(facts)}, but all volumes share one disk.`;
}

/** Whether the database acknowledges a commit that only one of its servers has. Two members of etcd both have it. */
function hasOneServer({ engine, redundancy, needed }: CatalogDatabase): boolean {
  return engine === 'etcd' ? needed < 2 : redundancy === 'none';
}

function describeSafe(facts: SafetyFacts): string {
  const { volumes, catalog, state, nodes, database } = facts;
  if (facts.dependsOnOneNode === true)
    return 'Your data is intact, but not safe from a node failure: one node has too many fragments.';
  const start = `Your data is safe: every block has ${describeRedundancy(facts)}`;
  if (state === 'read-only') return `${start}, but writes are rejected.`;
  if (nodes?.some(({ disks }) => disks === 'lost')) return `${start}, but a lost node should be replaced.`;
  if (volumes.some(({ isLost }) => isLost)) return `${start}, but a lost volume should be replaced.`;
  if (catalog.journals.length === 2)
    return 'Your data is intact, but a disk failure stops the store: the catalog needs a third disk.';
  if (database?.redundancy === 'none') return `${start}, but the site stops if a member of etcd fails.`;
  return `${start}.`;
}

/** The disks of the members are unknown, so only different machines show that a commit is on two of them. */
function describeSharedMachine({ database }: SafetyFacts): string | undefined {
  if (database?.engine !== 'etcd') return undefined;
  const hosts = database.members.filter(({ counts }) => counts).map(({ address }) => hostOf(address));
  const machines = new Set(hosts.map((host) => (isLoopback(host) ? 'localhost' : host)));
  if (hosts.length < 2 || machines.size > 1) return undefined;
  return 'Your data is intact, but all members of etcd share one machine, and perhaps one disk.';
}
