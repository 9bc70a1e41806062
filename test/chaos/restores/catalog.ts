/** A site loses its database and all its data directories, and gets its catalog back from a volume in S3. */
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import { systemDisk } from '../backends/backend.ts';
import { command, eventually } from '../checks/deferred.ts';
import { holdRequests } from '../clients/endpoints.ts';
import { hostsOf, type Site } from '../deployment/deployment.ts';
import { statusOf } from '../time/scheduled-jobs.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';

/** The clients pause until `status` says that the copy is current. So no loss is excused. */
export async function restoreCatalog(world: World, site: Site, random: Random): Promise<void> {
  using _held = holdRequests();
  // Requests that are under way end meanwhile, and so does the grace of old checkpoints.
  await sleep(25_000);
  const url = await untilCopied(world, site, random);
  if (url === undefined) return;
  const hosts = hostsOf(site);
  for (const host of hosts) await host.kill();
  world.lastFaultMs = now();
  const servers = new Map(site.nodes.map(({ host }) => [host, host.servers.get('copyset')]));
  for (const host of hosts) {
    await host.installDisk(systemDisk, host.disks.get(systemDisk) ?? 0);
    host.servers.delete('copyset');
    host.boot();
  }
  await sleep(5_000);
  await command(world, pick(random, site.nodes), `catalog restore '${url}'`);
  for (const [host, server] of servers) if (server !== undefined) host.servers.set('copyset', server);
  for (const host of hosts) host.boot();
}

/** Returns the URL of a volume whose copy has everything that was written before this call. */
async function untilCopied(world: World, site: Site, random: Random): Promise<string | undefined> {
  const sinceMs = now();
  let url: string | undefined;
  await eventually(world, 'copy of the catalog', async () => {
    const askedMs = now();
    const { catalogCopies = [], volumes } = await statusOf(site);
    const current = catalogCopies.filter(({ exists, ageMs }) => exists && askedMs - ageMs > sinceMs);
    if (current.length === 0) return `the copies are ${JSON.stringify(catalogCopies)}.`;
    const { volume } = pick(random, current);
    url = volumes.find(({ id }) => id === volume)?.path;
    return url === undefined ? `there is no volume ${volume}.` : undefined;
  });
  return url;
}
