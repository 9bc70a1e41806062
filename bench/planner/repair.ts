/** Fills a store, and compares its fullest disk and the duration of a repair with the plan. */
import { join } from 'node:path';
import { GiB, MiB } from '../../src/base/units.ts';
import { etcdMembers } from '../../test/store/cluster/machines/databases.ts';
import type { Machine } from '../../test/store/cluster/machines/machine.ts';
import { Network } from '../../test/store/cluster/machines/network.ts';
import { command } from '../../test/support/linked-sites.ts';
import { until } from '../../test/support/until.ts';
import { adminOf, startCopyset, untilSafe } from '../cluster/copyset-site.ts';
import { type Site, withClients } from '../sites/site-pair.ts';
import { upload } from '../sites/uploads.ts';
import { type Comparison, predict } from './comparison.ts';
import { type Disk, SlowDisks } from './slow-disks.ts';

export type Scenario = {
  readonly servers: number;
  readonly disksPerServer: number;
  readonly redundancy: { readonly copies: number } | { readonly erasure: string };
  /** The number of objects of 1 MiB. */
  readonly objects: number;
  readonly lost: 'disk' | 'server';
};

const bucket = 'planned';
const objectBytes = MiB;
const diskBytes = 4 * GiB;
/** Two cores can keep a dozen such disks busy. */
const diskSpeed = 6 * MiB;

export async function compareRepair(scenario: Scenario): Promise<Comparison[]> {
  const { servers, disksPerServer, redundancy, objects, lost } = scenario;
  await using cleanUp = new AsyncDisposableStack();
  const disks = cleanUp.use(new SlowDisks());
  const site = await startSite(scenario, disks, cleanUp);
  const before = await disks.usedBytes();
  await upload({ home: site }, bucket, { objects, bytes: objectBytes, clients: 8 });
  await untilSafe(site, disksPerServer);
  const fullestBytes = Math.max(...(await disks.usedBytes()).map((used, at) => used - (before[at] ?? 0)));

  await disks.slowDown(diskSpeed);
  const last = disks.all.at(-1) as Disk;
  const { fill, failures } = predict({
    ...redundancy,
    servers,
    racks: 1,
    'disks-per-server': disksPerServer,
    disk: `${diskBytes}B`,
    data: `${objects * objectBytes}B`,
    'object-size': `${objectBytes}B`,
    'disk-speed': `${Math.round(await disks.measureSpeed(last, 2 * diskSpeed))}B/s`,
    // No client uses the store during the repair, and an operator starts it.
    'repair-share': '100%',
    detection: '0s',
  });
  const predicted = failures.find(({ level }) => level === lost)?.repair?.seconds;
  const measured = await (lost === 'disk' ? loseDisk(site, disks, last) : loseServer(site, last.node));
  return [
    { what: 'data on the fullest disk', unit: 'bytes', predicted: fill.today * diskBytes, measured: fullestBytes },
    { what: `repair of a ${lost}`, unit: 'seconds', predicted, measured },
  ];
}

async function startSite(scenario: Scenario, disks: SlowDisks, cleanUp: AsyncDisposableStack): Promise<Site> {
  const { servers, disksPerServer, redundancy } = scenario;
  const cluster = await startCopyset(cleanUp.use(await Network.create()), {
    count: servers,
    volumes: disksPerServer,
    catalog: servers === 1 ? undefined : etcdMembers,
    isTls: true,
    prepareVolume: (node, path) => disks.mount({ node, path }, diskBytes),
  });
  const site = withClients(cluster, cleanUp);
  const flags = 'copies' in redundancy ? ['--copies', String(redundancy.copies)] : ['--erasure', redundancy.erasure];
  await operate(site, 'bucket', 'create', bucket, ...flags);
  await untilSafe(site, disksPerServer);
  return site;
}

async function loseDisk(site: Site, disks: SlowDisks, disk: Disk): Promise<number> {
  await disks.pullOut(disk);
  return await secondsToRun(site, 'volume', 'retire', await untilVolumeIsGone(site));
}

async function loseServer(site: Site, node: Machine): Promise<number> {
  await node.killPrograms();
  await untilVolumeIsGone(site);
  return await secondsToRun(site, 'node', 'forget', node.name);
}

/** Returns the volume's id. */
async function untilVolumeIsGone({ nodes }: Site): Promise<string> {
  let id = '';
  const isGone = async () => {
    const { volumes } = await adminOf(nodes[0] as Machine).status({});
    id = volumes.find(({ state }) => state === 'gone')?.id ?? '';
    return id !== '';
  };
  await until('the store to miss a volume', isGone, { pollMs: 500 });
  return id;
}

/** These commands end when all blocks have their copies again. */
async function secondsToRun(site: Site, ...args: readonly string[]): Promise<number> {
  const startedMs = performance.now();
  await operate(site, ...args);
  return (performance.now() - startedMs) / 1000;
}

function operate({ nodes }: Site, ...args: readonly string[]): Promise<string> {
  return command({ name: 'site', dir: join(nodes[0]?.files ?? '', 'data') }, ...args);
}
