/** Two sites and an arbiter on virtual machines, for the stories about `copyset site protect`. */
import { cp, rm } from 'node:fs/promises';
import { expect } from 'vitest';
import type { StartOptions } from '../../../src/server/library/start-server.ts';
import { startEtcd } from '../../../tools/engines/etcd.ts';
import { launchSingleEtcd } from '../../store/cluster/machines/databases.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { command, joinGroup } from '../../support/linked-sites.ts';
import { type SiteNode, type SitePlan, startSite } from '../../support/machine-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import type { VirtualNetwork } from '../../virtual/stories/network.ts';

export const patiently = { timeout: 40_000, interval: 250 };

/** East is the group's home. The sites are not protected yet. */
export async function startPair(network: VirtualNetwork, plan: Omit<SitePlan, 'name'> = {}, westOptions: object = {}) {
  const third = await network.add('arbiter');
  const arbiter = launchSingleEtcd(third);
  const sites = await Promise.all([
    startSite(network, { name: 'east', arbiter, ...plan }),
    startSite(network, { name: 'west', arbiter, options: westOptions }),
  ]);
  await joinGroup(...sites);
  const [east, west] = [sites[0].nodes[0], sites[1].nodes[0]];
  const protect = async () => {
    await command(sites[0], 'site', 'protect');
    await expect.poll(async () => (await west.admin.listSites({})).sites[0]?.standby, patiently).toBe('west');
  };
  return { east, west, sites, arbiter: third, protect };
}

/** Starts a protected pair in this process, for clients that need the loopback address. */
export async function startLocalPair(settings: StartOptions = {}) {
  await using starting = new AsyncDisposableStack();
  const etcd = starting.adopt(await startEtcd(), (running) => running.stop());
  const options = { ...settings, arbiter: `etcd://${etcd.endpoint}`, adminListen: '127.0.0.1:0' };
  const { east, west } = starting.use(await startJoinedSites(['east', 'west'], options));
  await runCommand(['site', 'protect', '--dir', east.directory]);
  await expect.poll(async () => (await west.admin.listSites({})).sites[0]?.standby, patiently).toBe('west');
  const running = starting.move();
  return { east, west, [Symbol.asyncDispose]: () => running.disposeAsync() };
}

/** Returns a text such as `home east, standby west ready, automatic`, or undefined unless the bucket is replicated. */
export async function rolesAt({ admin }: SiteNode, bucket: string): Promise<string | undefined> {
  const found = (await admin.listReplication()).find((each) => each.bucket === bucket);
  const standby = found?.standby === undefined ? 'none' : `${found.standby.site} ${found.standby.state}`;
  return found && `home ${found.home}, standby ${standby}${found.failsOverAutomatically ? ', automatic' : ''}`;
}

export const ofEast = 'home east, standby west ready, automatic';
export const ofWest = 'home west, standby east ready, automatic';

/** Copies the data directory of a site of one machine. The result starts the site again from that copy. */
export async function backUp(node: SiteNode): Promise<() => Promise<void>> {
  const copy = `${node.dir}-copy`;
  await node.machine.killPrograms();
  await cp(node.dir, copy, { recursive: true, filter: (path) => !path.endsWith('.sock') });
  await node.start();
  return async () => {
    await node.machine.killPrograms();
    await rm(node.dir, { recursive: true });
    await cp(copy, node.dir, { recursive: true });
    await node.start();
  };
}

export async function statusOf({ client }: SiteNode, method: string, bucket: string): Promise<number> {
  return (await client.ask({ method, target: `/${bucket}` })).status;
}
