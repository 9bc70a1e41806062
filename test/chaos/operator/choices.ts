/** Random arguments for a command on one node. They name things that exist somewhere, but often not the right ones. */
import { mkdirSync } from 'node:fs';
import { pick, type Random } from '../../../src/base/random.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { folders } from '../clients/objects.ts';
import { fittingCodes } from '../deployment/codes.ts';
import { addDisk } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { chance, localBucketOf } from '../deployment/plan.ts';
import { limitedTeam } from '../deployment/tenants.ts';
import { pickIfAny } from '../faults/fault.ts';
import type { World } from '../world.ts';

export type Choices = ReturnType<typeof choicesAt>;

export function choicesAt(world: World, node: Node, status: StoreStatus | undefined, random: Random) {
  const { deployment, history, tenants } = world;
  const { sites, buckets, mayForce, checkpointBucket, hasLimits } = deployment.plan;
  const call = () => ({ signal: AbortSignal.timeout(5_000) });
  const site = () => pick(random, sites).name;
  const bucket = () => pick(random, buckets).name;
  return {
    oneOf: (...texts: string[]) => pick(random, texts),
    maybe: (text: string) => (chance(random, 0.35) ? text : ''),
    force: () => (chance(random, 0.6) && mayForce ? '--force' : ''),
    site,
    otherSite: () =>
      pickIfAny(
        random,
        sites.filter(({ name }) => name !== node.site),
      )?.name ?? node.site,
    sites: () => [...new Set([node.site, site(), site()])].join(),
    node: () => pick(random, deployment.site(node.site).nodes).name,
    volume: () => pickIfAny(random, status?.volumes ?? [])?.name ?? 'disk1',
    disk: async () => (chance(random, 0.3) ? node.host.path('disk1', 'copyset') : await addDisk(node.host)),
    code: () => pick(random, [...fittingCodes(deployment.site(node.site).plan), '4+2']),
    bucket,
    ownBucket: () => localBucketOf(node.site),
    sharedBucket: () =>
      pick(
        random,
        buckets.filter(({ name }) => !name.startsWith(localBucketOf(''))),
      ).name,
    checkpointBucket: () => checkpointBucket ?? bucket(),
    folder: () => `s3://${bucket()}/${pick(random, tenants).name}/${pick(random, folders)}/`,
    object: () => {
      const object = pickIfAny(random, history.objects);
      return `s3://${object?.bucket}/${object?.key}`;
    },
    file: (name: string) => deployment.shared(name),
    backupUrl: () => deployment.backupUrlOf(site()),
    ownBackupUrl: () => deployment.backupUrlOf(node.site),
    targetFolder: () => {
      const folder = deployment.shared(`target-${node.site}`);
      mkdirSync(folder, { recursive: true });
      return pick(random, [folder, folder, deployment.backupUrlOf(node.site)]);
    },
    snapshot: async () => (await node.admin.listBackups({}, call()).catch(() => undefined))?.snapshots[0]?.id ?? 'none',
    spareKey: async () => {
      const keys = await node.admin.listKeys({}, call()).catch(() => []);
      return keys.find(({ name }) => name === 'spare')?.accessKeyId ?? 'UNKNOWN';
    },
    limitedKey: () => tenants.find(({ name }) => hasLimits && name === limitedTeam.name)?.accessKeyId,
    invitation: async () => {
      const inviting = pick(random, deployment.nodes).admin.inviteSite(
        { name: pick(random, [node.site, 'south']) },
        call(),
      );
      return (await inviting.catch(() => undefined))?.invitation ?? 'none';
    },
  };
}
