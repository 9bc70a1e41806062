/** The part of `status` that is about this node alone. Reading it calls no other node. */

import type { CallOptions } from '../../../base/async/abort.ts';
import type { OwnStatus, StoreStatus } from '../../../contracts/admin/contract.ts';
import type { BareIssue } from '../../../contracts/admin/issues.ts';
import { issue } from '../../../contracts/admin/issues.ts';
import { reportsSite } from '../../cluster/assign-work.ts';
import type { Report } from '../feature.ts';
import { encryptionProblems, encryptionStatus } from '../keys/encryption.ts';
import { unknownKeyProblems } from '../keys/replace-root-key.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { volumeStatuses } from '../volumes/volume-status.ts';
import { tierWarnings } from './cache-warnings.ts';
import { dateWarning } from './clocks.ts';
import { diskErrorsOf } from './early-warnings.ts';

/** Whether other nodes report the whole site, so that a scrape of this one needs only `ownReports`. */
export function reportsOnlyItself({ cluster }: ServiceDependencies): boolean {
  return cluster !== undefined && !reportsSite(cluster.nodes, cluster.name);
}

/** Returns a function for each part. Call them independently, because those that read the catalog can hang or fail. */
export function ownReports(deps: ServiceDependencies): ((options: CallOptions) => Promise<Report>)[] {
  const { storage, volumeMonitor, cluster, identity } = deps;
  const ofVolumes = async () => {
    const own = storage.registry.all().filter(({ node }) => node === cluster?.name);
    const volumes = await volumeStatuses(storage, volumeMonitor, own);
    const diskErrors = diskErrorsOf(storage, deps.observations().diskErrors);
    return { fields: { version: identity.version, volumes, diskErrors } };
  };
  // Each node has its own connection to a storage engine.
  const ofEngines = async () => {
    const silent = storage.registry
      .holding()
      .filter(({ node, entry }) => node === undefined && volumeMonitor.outageOf(entry.id) !== undefined);
    const issues = silent.map(({ entry }) => issue('volume.offline', { volume: entry.id }, 'It does not answer.'));
    return { fields: {}, issues };
  };
  const ofKeys = async (options: CallOptions) => {
    const ofMasterKeys = encryptionProblems(await encryptionStatus(deps, options), cluster?.name, new Map());
    return { fields: {}, issues: [...ofMasterKeys, ...(await unknownKeyProblems(deps, options))] };
  };
  return [ofVolumes, ofEngines, ofKeys, ...deps.features.flatMap(({ ownReport }) => ownReport ?? [])];
}

/** The issues that this node has in its memory. They are known even while the catalog does not answer. */
export function knownIssues({
  catalog,
  catalogScrubber,
  history,
  date,
  cluster,
  tiers,
}: ServiceDependencies): BareIssue[] {
  const issues: (BareIssue | false | undefined)[] = [
    catalog.readOnlyIssue(),
    catalogScrubber.knowsDamage && { code: 'catalog.damaged', about: {} },
    history.missing.length > 0 && { code: 'catalog.old', about: {} },
    date.unconfirmed && dateWarning(date.unconfirmed),
    cluster?.clocks.isWrong(cluster.name) && { code: 'node.clock', about: { node: cluster.name } },
    ...tiers.flatMap(tierWarnings),
  ];
  return issues.flatMap((each) => each || []);
}

/**
 * Selects from the whole status the part that this node reports. That includes other nodes' volumes that are offline,
 * because their owners may be unable to report them.
 */
export function ownPartOf(status: StoreStatus): OwnStatus {
  const { node: self, nodes = [] } = status;
  const others = new Set(nodes.flatMap(({ name, state }) => (state === 'up' && name !== self ? name : [])));
  const volumes = status.volumes.filter(
    ({ node = '', state }) => !others.has(node) || state === 'gone' || state === 'suspect',
  );
  return { ...status, volumes };
}
