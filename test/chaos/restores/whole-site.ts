/** Restores a site on a new machine, which gets only the backups and the files with the keys. */
import { adminCall, command, eventually } from '../checks/deferred.ts';
import { objectsOf, sessionAt } from '../checks/reader.ts';
import { isSuccess } from '../clients/endpoints.ts';
import { timestampedName } from '../clients/own-bucket.ts';
import { addDisk, type Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { localBucketOf } from '../deployment/plan.ts';
import type { World } from '../world.ts';
import { backUp, checkRestored, listBackups, type Snapshot } from './snapshots.ts';

const inheritedOptions = ['master-key-file', 'backup-key-file', 'backup-url', 'tls-cert', 'tls-key'];

type NewMachine = {
  /** The size of each disk in MiB. */
  readonly disks?: readonly number[];
  readonly checkMore?: (node: Node) => Promise<void>;
};

/** The tenants read their objects in these buckets with their old keys. Then the machine is switched off for good. */
export async function restoreElsewhere(
  world: World,
  site: Site,
  snapshot: Snapshot,
  buckets: readonly string[],
  { disks = [600, 600, 600], checkMore }: NewMachine = {},
) {
  const { deployment } = world;
  const host = await deployment.addUnlistedHost(timestampedName('new'));
  const volumes: string[] = [];
  for (const sizeMiB of disks) volumes.push(await addDisk(host, sizeMiB));
  const options = Object.fromEntries(Object.entries(site.options).filter(([name]) => inheritedOptions.includes(name)));
  // The machine runs, but its server starts only with the next boot.
  host.boot();
  const node = await deployment.installNode(host, site.name, { ...options, volumes });
  try {
    await command(world, node, `backup restore ${deployment.backupUrlOf(site.name)} --at ${snapshot.id}`);
    // The restored data must be durable once the command has succeeded.
    await host.cutPower();
    host.boot();
    await eventually(
      world,
      'start of a restored site',
      async () => ((await node.isReady()) ? undefined : 'it is not ready.'),
      'data',
    );
    for (const bucket of buckets) {
      for (const tenant of world.tenants) {
        const objects = objectsOf(world, bucket).filter(
          (each) => each.tenant === tenant.name && each.site === site.name,
        );
        await checkRestored(sessionAt(world, node, bucket, tenant), objects, snapshot);
      }
    }
    await checkMore?.(node);
    await checkIsIndependent(world, node, snapshot);
  } finally {
    await host.kill();
  }
}

/** Keys keep their limits, and the copy must not pass for the original. */
async function checkIsIndependent(world: World, node: Node, restored: Snapshot): Promise<void> {
  const { timeline, hostile } = world;
  if (isSuccess(await sessionAt(world, node, localBucketOf(node.site), hostile).s3('GET', '?list-type=2')))
    timeline.report('isolation', `In the restored site, ${hostile.name} can list the objects of all tenants.`);
  const {
    group,
    replication = [],
    lifecycle = [],
    targets = [],
  } = await adminCall((call) => node.admin.status({}, call));
  const duties = [group ?? [], replication, lifecycle, targets].flat();
  if (duties.length > 0) timeline.report('data', `The restored site has kept ${JSON.stringify(duties)}.`);
  const { id } = await backUp(world, node);
  const { snapshots } = await listBackups(node);
  const seriesOf = (wanted: string) => snapshots.find((each) => each.id === wanted)?.series;
  if (seriesOf(id) === seriesOf(restored.id))
    timeline.report('data', `The restored site continues the series of backups of ${node.site}.`);
}
