/** The part of `status` that is about this node alone. Reading it calls no other node. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { StoreStatus } from '../../clients/admin/contract.ts';
import { messagesOf } from '../../clients/admin/issues.ts';
import { diskErrorsOf } from './early-warnings.ts';
import { encryptionStatus } from './encryption.ts';
import type { Report } from './feature.ts';
import type { ServiceParts } from './service-parts.ts';
import { volumeStatuses } from './volume-status.ts';

type OfStore = Pick<StoreStatus, 'version' | 'volumes' | 'diskErrors' | 'encryption' | 'unconfirmedDate' | 'problems'>;
type OfFeatures = Pick<StoreStatus, 'arbiter' | 'receivedBytes' | 'backups'>;

export type OwnStatus = OfStore & OfFeatures & { readonly isCatalogOld: boolean };

export async function ownStatus(parts: ServiceParts, options: CallOptions): Promise<OwnStatus> {
  const { storage, volumeMonitor, cluster, identity, date, history } = parts;
  const own = storage.registry.all().filter(({ node }) => node === cluster?.name);
  const reports: Report[] = [];
  for (const feature of parts.features) if (feature.ownReport) reports.push(await feature.ownReport(options));
  const fields: OfFeatures = Object.assign({}, ...reports.map((report) => report.fields));
  const issues = reports.flatMap((report) => report.issues ?? []);
  return {
    ...fields,
    problems: messagesOf(issues, 'problem'),
    version: identity.version,
    volumes: await volumeStatuses(storage, volumeMonitor, own),
    diskErrors: diskErrorsOf(storage, parts.observations().diskErrors),
    encryption: await encryptionStatus(parts, options),
    unconfirmedDate: date.unconfirmed,
    isCatalogOld: history.missing.length > 0,
  };
}

/**
 * Selects from the whole status the part that this node reports. That includes other nodes' volumes that are in
 * trouble, because their owners may be unable to report them.
 */
export function ownPartOf(status: StoreStatus): OwnStatus {
  const { node: self, nodes = [], slow = [], diskErrors = [] } = status;
  const others = new Set(nodes.flatMap(({ name, state }) => (state === 'up' && name !== self ? name : [])));
  const warned = new Set<string | undefined>([...slow, ...diskErrors].map(({ volume }) => volume));
  const volumes = status.volumes.filter(
    ({ id, node = '', state }) => !others.has(node) || warned.has(id) || state === 'gone' || state === 'suspect',
  );
  return { ...status, volumes, isCatalogOld: status.oldCatalog !== undefined };
}
