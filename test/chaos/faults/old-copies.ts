/**
 * Processes that start from an old copy of their data. The copy is made when the fault begins, and used when it ends.
 */

import { readdir } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { pick } from '../../../src/base/random.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { type Host, partition, type Server, systemDisk } from '../backends/backend.ts';
import { excuseSiteRestore } from '../checks/excuses.ts';
import { etcdIdentity, installEtcd, installPostgres } from '../deployment/databases.ts';
import type { Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { chooseExpendableDisks, chooseNodeWithDisks, hasDisks } from './disks.ts';
import { type Fault, isRunning, pickIfAny } from './fault.ts';
import { wholeSites } from './places.ts';

function newPath({ deployment }: World): string {
  return deployment.shared(`copy-${now()}`);
}

async function saveDisks(world: World, host: Host): Promise<string> {
  const folder = newPath(world);
  await host.saveDisks(folder);
  return folder;
}

async function startFromCopy(world: World, host: Host, folder: string, disks: readonly string[]): Promise<string> {
  const isPossible = isRunning(host) && disks.length > 0;
  world.timeline.count('fault: start from an old copy', isPossible);
  if (!isPossible) return `The copy of ${host.name} is not used.`;
  await host.kill();
  await host.restoreDisks(folder, disks);
  host.boot();
  return `${host.name} starts with the old copy of ${disks.join(', ')}.`;
}

/** Returns undefined if the member does not answer. */
async function saveEtcd(world: World, host: Host): Promise<string | undefined> {
  const file = newPath(world);
  return (await host.saveEtcd(file)) ? file : undefined;
}

/** Makes the machine a cluster of its own, and returns its URL. */
async function restoreEtcd(host: Host, snapshot: string): Promise<string> {
  await host.freeDisk(systemDisk);
  await host.restoreEtcd(snapshot, etcdIdentity(host, [host], 'restored'));
  return installEtcd([host], 'restored');
}

/** The steps of a drill never overlap, so there the site reaches the others as soon as it starts. */
function excuseRestore(world: World, { site }: Node, copiedMs: number, [before, after]: readonly StoreStatus[]) {
  const mayBeCutOff = world.plan.drill === undefined;
  world.history.excuses.push(...excuseSiteRestore(world, { site, copiedMs, before, after, mayBeCutOff }));
}

/** An operator tries a restore with the site's configuration, and accepts the old catalog while the site restarts. */
async function rehearse(world: World, site: Site, copy: string): Promise<string> {
  const { deployment } = world;
  const host = await deployment.addUnlistedHost(`trial${Math.round(performance.now())}`);
  await partition(deployment.network, [host], deployment.hosts);
  if (site.plan.catalog === 'PostgreSQL') await host.restoreDisks(copy, [systemDisk]);
  const catalog = site.plan.catalog === 'etcd' ? await restoreEtcd(host, copy) : await installPostgres(host);
  // The guide demands that a trial reaches neither the backups nor the targets. This one still reaches the volumes.
  const forbidden = (await readdir(deployment.shared())).filter((name) => /^(target|backups-)/.test(name));
  await host.hideFolders(forbidden.map((name) => deployment.shared(name)));
  const trial = await deployment.installNode(host, site.name, { ...site.options, catalog, 'collect-period': '1s' });
  const stopped = site.nodes.map((node) => node.host).filter(isRunning);
  for (const each of stopped) await each.kill();
  host.boot();
  for (let attempt = 0; attempt < 4; attempt++) {
    await sleep(8_000);
    const { code, out, err } = await trial.paste('copyset catalog accept-old --yes', 10_000);
    world.timeline.log('commands', `${host.name}: copyset catalog accept-old --yes -> ${code}\n${out}${err}`);
  }
  await host.kill();
  for (const each of stopped) each.boot();
  return `While site ${site.name} was stopped, ${host.name} ran on the copy of its catalog and tried to accept it.`;
}

export const oldCopyFaults: Record<string, Fault> = {
  'old copy of disks': {
    affects: ['collection'],
    drillsOn: ['server', 'coded cluster'],
    fits: hasDisks,
    begin: async (world, random) => {
      const node = chooseNodeWithDisks(world, random);
      if (node === undefined) return undefined;
      const folder = await saveDisks(world, node.host);
      const end = async () => startFromCopy(world, node.host, folder, await chooseExpendableDisks(world, node, random));
      return { text: `The disks of ${node.name} are copied.`, end };
    },
  },
  'old copy of the edge': {
    affects: ['collection'],
    begin: async (world, random) => {
      const { host } = pick(random, world.edge.nodes);
      if (!isRunning(host)) return undefined;
      const folder = await saveDisks(world, host);
      return { text: 'The disk of the edge is copied.', end: () => startFromCopy(world, host, folder, [systemDisk]) };
    },
  },
  // The remedies for this fault need --force.
  'old copy of a site': {
    places: wholeSites,
    affects: ['replication'],
    drillsOn: ['two sites', 'three sites'],
    fits: ({ sites, mayForce }) => mayForce && sites.length > 1,
    begin: async (world, random, _, hosts) => {
      const servers = world.deployment.sites
        .filter(({ plan }) => plan.catalog === 'SQLite')
        .flatMap(({ nodes }) => nodes);
      const node = servers.find(({ host }) => hosts.includes(host)) ?? pick(random, servers);
      const before = await node.status();
      if (before === undefined) return undefined;
      const copiedMs = now();
      const folder = await saveDisks(world, node.host);
      const end = async () => {
        const after = await node.status();
        if (after !== undefined) excuseRestore(world, node, copiedMs, [before, after]);
        return await startFromCopy(world, node.host, folder, after === undefined ? [] : [...node.host.disks.keys()]);
      };
      return { text: `The whole site ${node.site} is copied.`, end };
    },
  },
  'snapshot restored on a member of etcd': {
    affects: ['repair', 'collection'],
    fits: ({ sites }) => sites.some(({ catalog }) => catalog === 'etcd'),
    begin: async (world, random) => {
      const { database } = pick(
        random,
        world.deployment.sites.filter(({ plan }) => plan.catalog === 'etcd'),
      );
      const host = pick(random, database);
      const original = host.servers.get('etcd');
      const isWhole = database.every(({ servers }) => servers.has('etcd'));
      const snapshot = isWhole && isRunning(host) ? await saveEtcd(world, host) : undefined;
      if (original === undefined || snapshot === undefined) return undefined;
      await host.kill();
      await restoreEtcd(host, snapshot);
      // Under another name, the restored server is out of the reach of the other faults of the database.
      host.servers.set('restored-etcd', host.servers.get('etcd') as Server);
      host.servers.delete('etcd');
      host.boot();
      const end = async () => {
        await host.uninstall('restored-etcd');
        host.servers.set('etcd', original);
        if (isRunning(host)) host.boot();
        return `The member of etcd on ${host.name} has its own data again.`;
      };
      return { text: `${host.name} reboots, and its etcd starts from a snapshot as a cluster of its own.`, end };
    },
  },
  'second store on a copy of the catalog': {
    affects: ['repair'],
    fits: ({ sites }) => sites.some(({ hasS3Volumes }) => hasS3Volumes),
    begin: async (world, random) => {
      const site = pick(
        random,
        world.deployment.sites.filter(({ plan }) => plan.hasS3Volumes),
      );
      const host = pickIfAny(random, site.database.filter(isRunning));
      if (host === undefined) return undefined;
      const copy = await (site.plan.catalog === 'etcd' ? saveEtcd : saveDisks)(world, host);
      if (copy === undefined) return undefined;
      // The guide says that a copy from the last seconds in which the site ran is not recognized.
      const recognizableMs = now() + 5_000;
      const end = async () => {
        const written = world.history.objects.filter(
          ({ site: at, write }) => at === site.name && write.returnedMs < Infinity,
        );
        const isOld = written.some(({ write }) => write.calledMs > recognizableMs);
        world.timeline.count('fault: start from an old copy', isOld);
        return isOld ? await rehearse(world, site, copy) : `The copy of the catalog of ${site.name} is not used.`;
      };
      return { text: `The catalog of site ${site.name} is copied.`, end };
    },
  },
};
