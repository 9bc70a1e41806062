/** Decides whether a node may be stopped now. `node maintenance on` and `node wait` ask the same question. */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { NodeService, StopCheck } from '../../clients/admin/node-service.ts';
import type { Survival } from '../../clients/admin/site-status.ts';
import { setMaintenance } from '../../store/catalog/nodes.ts';
import { readHoldings } from '../../store/replica/holdings.ts';
import { whyCatalogStops, withCatalog } from './catalog-survival.ts';
import { clusterOf, findDatabase, findNode, whyCatalogNeeds } from './node-checks.ts';
import { gatherReports } from './node-reports.ts';
import type { ServiceParts } from './service-parts.ts';
import { nodePlaces } from './site-status.ts';
import { currentQuestion, helpsToWait, siteSurvival } from './survival.ts';
import { checkFreeSpace } from './volume-status.ts';

/** Asks every node and every volume, and returns what the site survives without the given nodes. */
async function surveyWithout(parts: ServiceParts, without: readonly string[], call: CallOptions) {
  const { storage, volumeMonitor } = parts;
  const { signal = new AbortController().signal } = call;
  const [database, reports] = await Promise.all([
    findDatabase(parts, call),
    gatherReports(parts, call),
    checkFreeSpace(storage, call),
    ...storage.registry.holding().map((registered) => volumeMonitor.look(registered, signal)),
  ]);
  const question = { ...currentQuestion(parts, reports, await readHoldings(storage, call)), without };
  return { database, question, survival: await siteSurvival(storage, question, call) };
}

function whyDataNeeds(node: string, { nodesForReads, nodesForWrites }: Survival): string | undefined {
  if (Math.min(nodesForReads, nodesForWrites) >= 0) return undefined;
  return `Without node ${node}, ${nodesForReads < 0 ? 'some data could not be read' : 'writes would fail'}.`;
}

const waitingAdvice =
  'Wait until the other nodes are up and out of maintenance, they reach each other, their clocks are right, ' +
  'no volume is full, conversions have ended, and `copyset status` says that the data is safe.';

function nodesInMaintenance(parts: ServiceParts): string[] {
  return clusterOf(parts).nodes.flatMap(({ name, isInMaintenance }) => (isInMaintenance ? name : []));
}

type MaintenanceChange = Parameters<NodeService['setMaintenance']>[0];

const maxAttempts = 3;
const minTurnMs = 200;

/**
 * Two commands that run at once can each be refused because of the other's flag. They then try again in the order of
 * their nodes' names, so that one of the nodes may stop.
 */
export async function changeMaintenance(
  parts: ServiceParts,
  change: MaintenanceChange,
  options: CallOptions,
): Promise<Survival> {
  const { clock } = parts.storage.repair;
  await clusterOf(parts).refresh(options);
  const earlier = nodesInMaintenance(parts);
  for (let attempt = 1; ; attempt++) {
    const beganMs = clock.monotonicMs();
    const outcome = await markAndCheck(parts, change, options);
    if ('survival' in outcome) return outcome.survival;
    const { node, refusal, without } = outcome;
    const rivals = without.filter((name) => name !== node && !earlier.includes(name));
    if (rivals.length === 0 || attempt === maxAttempts) throw new CopysetError('precondition_failed', refusal);
    const turns = 1 + rivals.filter((name) => name < node).length;
    await clock.sleep(turns * Math.max(minTurnMs, clock.monotonicMs() - beganMs), options);
    await clusterOf(parts).refresh(options);
  }
}

/** `without` has the nodes that were in maintenance during the check. */
type Refused = { readonly node: string; readonly refusal: string; readonly without: readonly string[] };

async function markAndCheck(
  parts: ServiceParts,
  { node, isOn = false, force = false }: MaintenanceChange,
  options: CallOptions,
): Promise<{ readonly survival: Survival } | Refused> {
  const { storage } = parts;
  const cluster = clusterOf(parts);
  const names = node === undefined ? cluster.nodes.map(({ name }) => name) : [findNode(parts, node).name];
  const before = node === undefined ? undefined : findNode(parts, node).record;
  const mark = async (isMarked: boolean, call: CallOptions) => {
    for (const name of names) await setMaintenance(storage.repair.kv, name, isMarked, call);
    await cluster.refresh(call);
  };
  const isChecked = isOn && node !== undefined;
  let isAccepted = !isChecked;
  try {
    // The maintenance flag is set before the check. So if two operators ask at once, at least one sees the other's, and
    // the check sees a voter that the site had decided to remove or defragment.
    await mark(isOn, options);
    const without = node === undefined ? [] : nodesInMaintenance(parts);
    const { database, survival } = await surveyWithout(parts, without, options);
    if (isChecked) {
      const ofData = before?.isLive === true ? whyDataNeeds(node, survival) : undefined;
      const anyway = 'To stop it anyway, run `copyset node maintenance on` for the whole site.';
      if (ofData !== undefined) return { node, without, refusal: `${ofData} ${waitingAdvice} ${anyway}` };
      const ofCatalog = force ? undefined : whyCatalogNeeds(node, database, without);
      if (ofCatalog !== undefined) return { node, without, refusal: ofCatalog };
    }
    isAccepted = true;
    return { survival: withCatalog(survival, { database, nodes: nodePlaces(storage), without }) };
  } finally {
    // The flag must also go if the caller has given up.
    if (!isAccepted) await mark(before?.isInMaintenance ?? false, {});
  }
}

/** Implements the operation of the same name. */
export async function checkStop(parts: ServiceParts, call: CallOptions): Promise<StopCheck> {
  const { cluster } = parts;
  if (cluster === undefined) return {};
  await cluster.refresh(call);
  const { name, nodes } = cluster;
  const marked = nodesInMaintenance(parts);
  // If all nodes are marked, the marks do not say which of them are about to stop.
  const without = [...new Set([name, ...(marked.length < nodes.length ? marked : [])])];
  const { database, question, survival } = await surveyWithout(parts, without, call);
  const ofData = whyDataNeeds(name, survival);
  if (ofData !== undefined && (await helpsToWait(parts.storage, cluster, question, call)))
    return { waitFor: `${ofData} ${waitingAdvice}` };
  // A restart of the node does not stop the servers of an external database.
  const ofCatalog = database?.managed && whyCatalogNeeds(name, database, without);
  if (ofCatalog !== undefined && (database?.managed?.voters ?? 0) > 1)
    return { waitFor: whyCatalogStops(database, without) };
  const lasting = 'Waiting does not help, because copies, nodes or space are missing. To stop it anyway, add --force.';
  return { refusal: ofData === undefined ? ofCatalog : `${ofData} ${lasting}` };
}
