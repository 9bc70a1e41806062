/** Decides whether a node may be stopped now. `node maintenance on` and `node wait` ask the same question. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { NodeService, StopCheck } from '../../../contracts/admin/node-service.ts';
import type { Survival } from '../../../contracts/admin/site-status.ts';
import { setMaintenance, tryMaintenance } from '../../catalog/nodes.ts';
import { readHoldings } from '../../replica/holdings.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { whyCatalogStops, withCatalog } from '../status/catalog-survival.ts';
import { gatherReports } from '../status/node-reports.ts';
import { nodePlaces } from '../status/site-status.ts';
import { currentQuestion, helpsToWait, siteSurvival } from '../status/survival.ts';
import { checkFreeSpace } from '../volumes/volume-status.ts';
import { clusterOf, findDatabase, findNode, whyCatalogNeeds } from './node-checks.ts';
import { errorOf, textOf } from './refusals.ts';

/** Asks every node and every volume, and returns what the site survives without the given nodes. */
async function surveyWithout(deps: ServiceDependencies, without: readonly string[], call: CallOptions) {
  const { storage, volumeMonitor } = deps;
  const { signal = new AbortController().signal } = call;
  const [database, reports] = await Promise.all([
    findDatabase(deps, call),
    gatherReports(deps, call),
    checkFreeSpace(storage, call),
    ...storage.registry.holding().map((registered) => volumeMonitor.look(registered, signal)),
  ]);
  const question = { ...currentQuestion(deps, reports, await readHoldings(storage, call)), without };
  return { database, question, survival: await siteSurvival(storage, question, call) };
}

function whyDataNeeds(node: string, { nodesForReads, nodesForWrites }: Survival): string | undefined {
  if (Math.min(nodesForReads, nodesForWrites) >= 0) return undefined;
  return `Without node ${node}, ${nodesForReads < 0 ? 'some data could not be read' : 'writes would fail'}.`;
}

const waitingAdvice =
  'Wait until the other nodes are up and out of maintenance, they reach each other, their clocks are right, ' +
  'no volume is full, conversions have ended, and `copyset status` says that the data is safe.';

function nodesInMaintenance(deps: ServiceDependencies): string[] {
  return clusterOf(deps).nodes.flatMap(({ name, isInMaintenance }) => (isInMaintenance ? name : []));
}

type MaintenanceChange = Parameters<NodeService['setMaintenance']>[0];

const maxAttempts = 3;
const minBackoffMs = 200;

/** Implements the operation `setMaintenance`. */
export async function changeMaintenance(
  deps: ServiceDependencies,
  { node, isOn = false, force = false }: MaintenanceChange,
  call: CallOptions,
): Promise<Survival> {
  const { storage } = deps;
  const cluster = clusterOf(deps);
  await cluster.refresh(call);
  const nodes = node === undefined ? cluster.nodes : [findNode(deps, node)];
  if (isOn && node !== undefined) return await beginMaintenance(deps, { node, force }, call);
  for (const { name } of nodes) await setMaintenance(storage.repair.kv, name, isOn, call);
  await cluster.refresh(call);
  const without = node === undefined ? [] : nodesInMaintenance(deps);
  const { database, survival } = await surveyWithout(deps, without, call);
  return withCatalog(survival, { database, nodes: nodePlaces(storage), without });
}

type Stop = { readonly node: string; readonly force: boolean };

/**
 * The flag is set before the check. So if two operators ask at once, at least one sees the other's, and the check sees
 * a voter that the site had decided to remove or defragment. Two commands can each be refused because of the other's
 * flag. They then try again in the order of their nodes' names, so that one of the nodes may stop.
 */
async function beginMaintenance(deps: ServiceDependencies, stop: Stop, call: CallOptions): Promise<Survival> {
  const { kv, clock } = deps.storage.repair;
  const { random } = deps.storage.context;
  // The site sees only the flags of nodes that have a record.
  if (findNode(deps, stop.node).record === undefined) {
    const problem = `Node ${stop.node} has not started with this catalog, so it cannot be in maintenance.`;
    throw new CopysetError('precondition_failed', `${problem} It serves nothing, and you can stop it at any time.`);
  }
  for (let attempt = 1; attempt <= maxAttempts; attempt++) {
    const beganMs = clock.monotonicMs();
    const outcome = await tryMaintenance({ kv, random }, stop.node, () => checkMarked(deps, stop, call));
    await clusterOf(deps).refresh(call);
    if (outcome === undefined) continue;
    const { survival, refusal, rivals } = outcome;
    if (refusal === undefined) return survival;
    if (rivals.length === 0 || attempt === maxAttempts) throw errorOf(refusal);
    const rank = 1 + rivals.filter(({ name }) => name < stop.node).length;
    await clock.sleep(rank * Math.max(minBackoffMs, clock.monotonicMs() - beganMs), call);
  }
  throw new CopysetError('conflict', `Other commands are changing the maintenance of node ${stop.node}. Try again.`);
}

/** `rivals` are the other nodes whose flags may still be withdrawn. */
async function checkMarked(deps: ServiceDependencies, { node, force }: Stop, call: CallOptions) {
  const cluster = clusterOf(deps);
  await cluster.refresh(call);
  const rivals = cluster.nodes.filter(
    ({ name, isMaintenanceProvisional }) => isMaintenanceProvisional && name !== node,
  );
  const without = [...new Set([...nodesInMaintenance(deps), node])];
  const isLive = findNode(deps, node).record?.isLive === true;
  const { database, survival } = await surveyWithout(deps, without, call);
  const ofData = isLive ? whyDataNeeds(node, survival) : undefined;
  const ofCatalog = force ? undefined : whyCatalogNeeds(node, database, without);
  const anyway = 'To stop it anyway, run `copyset node maintenance on` for the whole site.';
  return {
    rivals,
    refusal: ofData === undefined ? ofCatalog : { advice: `${ofData} ${waitingAdvice} ${anyway}` },
    survival: withCatalog(survival, { database, nodes: nodePlaces(deps.storage), without }),
  };
}

/** Implements the operation of the same name. */
export async function checkStop(deps: ServiceDependencies, call: CallOptions): Promise<StopCheck> {
  const { cluster } = deps;
  if (cluster === undefined) return {};
  await cluster.refresh(call);
  const { name, nodes } = cluster;
  const marked = nodesInMaintenance(deps);
  // If all nodes are marked, the marks do not say which of them are about to stop.
  const without = [...new Set([name, ...(marked.length < nodes.length ? marked : [])])];
  const { database, question, survival } = await surveyWithout(deps, without, call);
  const ofData = whyDataNeeds(name, survival);
  if (ofData !== undefined && (await helpsToWait(deps.storage, cluster, question, call)))
    return { waitFor: `${ofData} ${waitingAdvice}` };
  // A restart of the node does not stop the servers of an external database.
  const ofCatalog = database?.managed && whyCatalogNeeds(name, database, without);
  const { voters = 0, wantedVoters = 0 } = database?.managed ?? {};
  if (ofCatalog !== undefined && voters > 1 && wantedVoters > 2) return { waitFor: whyCatalogStops(database, without) };
  const lasting = 'Waiting does not help, because copies, nodes or space are missing. To stop it anyway, add --force.';
  return { refusal: ofData === undefined ? ofCatalog && textOf(ofCatalog) : `${ofData} ${lasting}` };
}
