/** What must become true after the faults have ended. Only the nodes' own background jobs work towards it. */
import { readSiteState } from '../../../../src/store/catalog/nodes.ts';
import { allTrash } from '../../../../src/store/catalog/records/trash.ts';
import { allVolumes, volumeCodec } from '../../../../src/store/catalog/records/volume-entry.ts';
import { allRepairs } from '../../../../src/store/catalog/repair-queue.ts';
import { collectRecords } from '../../../../src/store/catalog/stored.ts';
import { allParts } from '../../../../src/store/catalog/uploads.ts';
import { readWholeBlock } from '../../../../src/store/volume/read-block.ts';
import type { SimulatedSite } from '../site/site.ts';
import { nameOf, nameOfPlace } from './copy-ledger.ts';

const recoveryMs = 60_000;
/** Extra copies are removed by a scrub, which can be a whole period away. */
const tidyingMs = 120_000;

/** All nodes serve, each volume has one owner, and every node can use every volume. */
export function untilAllServe(site: SimulatedSite): Promise<void> {
  return site.world.until(async () => site.findAbsentNode() ?? (await findUnusableVolume(site)), recoveryMs);
}

/** Each block in use has exactly its copies or fragments, which are intact, and nothing else is left. */
export async function untilTidy(site: SimulatedSite): Promise<void> {
  await site.world.until(async () => findMisplacedBlock(site) ?? (await findUnfinishedWork(site)), tidyingMs);
  for (const block of site.ledger.blocks.filter(({ references }) => references > 0)) {
    for (const { volume: id, address } of site.ledger.wantedOf(block)) {
      const volume = site.machines.map(({ node }) => node?.directory.volume(id)).find(Boolean);
      if (volume !== undefined) await readWholeBlock(volume, address);
    }
  }
}

async function findUnusableVolume({ catalog, machines }: SimulatedSite): Promise<string | undefined> {
  const entries = await collectRecords(catalog.kv, volumeCodec, allVolumes);
  const { nodes: leases } = await readSiteState(catalog.kv);
  const nodes = machines.flatMap(({ node }) => node ?? []);
  for (const { id, path, state } of entries) {
    if (state !== 'active' && state !== 'draining') return `${path} is ${state}`;
    const owners = nodes.filter(({ directory }) => directory.volume(id) !== undefined).map(({ name }) => name);
    if (owners.length !== 1) return `${path} is open on [${owners.join(', ')}]`;
    const listing = leases.filter(({ heartbeat }) => heartbeat.volumes?.includes(id)).map(({ name }) => name);
    if (listing.join() !== owners.join())
      return `${path} is open on ${owners[0]}, but listed by [${listing.join(', ')}]`;
    const without = nodes.find(({ storage }) => !storage.registry.answering().some((volume) => volume.id === id));
    if (without !== undefined) return `${without.name} cannot use ${path}, which is open on ${owners[0]}`;
  }
  return undefined;
}

function findMisplacedBlock({ ledger }: SimulatedSite): string | undefined {
  if (ledger.isMoving) return 'partitions are still moving';
  for (const block of ledger.blocks) {
    const holders = ledger.storedOf(block).map(nameOfPlace).toSorted().join(', ');
    const wanted = block.references > 0 ? ledger.wantedOf(block).map(nameOfPlace).toSorted().join(', ') : '';
    if (holders !== wanted) return `${nameOf(block)} is on [${holders}] instead of [${wanted}]`;
  }
  return undefined;
}

async function findUnfinishedWork({ catalog }: SimulatedSite): Promise<string | undefined> {
  for (const [name, range] of Object.entries({ repairs: allRepairs, trash: allTrash, parts: allParts })) {
    const { entries } = await catalog.kv.range({ ...range, limit: 1 });
    if (entries.length > 0) return `the catalog still has ${name}`;
  }
  return undefined;
}
