/** Checks of what the sites report and store. history.ts has the checks that run with every commit. */

import { present } from '../../../src/base/assert.ts';
import type { CallOptions } from '../../../src/base/async/abort.ts';
import type { LinkStatus } from '../../../src/contracts/admin/replication-status.ts';
import type { Verification } from '../../../src/contracts/admin/verification.ts';
import { loadVerification } from '../../../src/features/sites/admin/verify/start.ts';
import { idOf } from '../../../src/features/sites/protocol/core/merge.ts';
import type { Replication, VerifyRequest } from '../../../src/features/sites/replication.ts';
import { keyPrefixes } from '../../../src/store/catalog/codec.ts';
import { versionIdOf } from '../../../src/store/catalog/stamps.ts';
import { allParts, partCodec } from '../../../src/store/catalog/uploads.ts';
import { boundsOf } from '../../../src/store/kv/draft.ts';
import { ascend } from '../../../src/store/kv/ordered-map.ts';
import { walkContent } from '../../../src/store/object/content/manifest.ts';
import type { SimSite } from './site.ts';
import { bucket, type World } from './world.ts';

export async function linksOf(world: World, site: SimSite): Promise<readonly LinkStatus[]> {
  const statuses = await world.inSite(site, ({ nodes }) => present(nodes[0], 'a node').status());
  return statuses.find((status) => status.bucket === bucket)?.links ?? [];
}

/**
 * Checks the watermarks and the replication status of versions that a site reports. `isTrusted` says whether the site
 * can know the state of a replica. Resolves with the number of assurances that were checked.
 */
export async function checkAssurances(
  world: World,
  site: SimSite,
  isTrusted: (link: LinkStatus) => boolean,
): Promise<number> {
  const { history } = world;
  const fail = (what: string) =>
    history.violations.push(`at ${world.time.nowMs} ms, site ${site.name} reports ${what}`);
  const links = (await linksOf(world, site)).filter(isTrusted);
  const assurances = links.filter(({ watermarkMs }) => watermarkMs !== undefined);
  for (const { to, watermarkMs = 0 } of assurances)
    if (!history.hasReachedTime(world.site(to), watermarkMs)) fail(`the watermark ${watermarkMs} for ${to}`);
  const version = history
    .stateOf(site)
    .versions.find(({ isDeleteMarker }) => !isDeleteMarker && world.random.float() < 0.3);
  if (site !== world.home || version === undefined) return assurances.length;
  const info = await world.inSite(site, ({ store }) =>
    store.head(bucket, version.key, { versionId: versionIdOf(version) }),
  );
  const isSame = info.modifiedAtMs === version.modifiedAtMs && info.etag === version.etag;
  for (const link of links.filter(isTrusted).filter(({ to }) => isSame && info.replication?.durableIn.includes(to)))
    if (!history.hasReachedVersion(world.site(link.to), version)) fail(`that ${link.to} has ${idOf(version)}`);
  return assurances.length + 1;
}

/** Reads and verifies every block of every version in the site. */
export async function checkBlocks(world: World, site: SimSite): Promise<void> {
  const has = (id: string) => world.history.stateOf(site).versions.some((version) => idOf(version) === id);
  await world.inSite(site, async ({ storage: { context } }) => {
    for (const version of world.history.stateOf(site).versions) {
      try {
        for await (const { ref } of walkContent(context, version))
          await context.blocks.read({ name: ref.name, classId: version.classId });
      } catch (error) {
        if (has(idOf(version)))
          world.history.violations.push(`site ${site.name} cannot read ${idOf(version)}: ${String(error)}`);
      }
    }
  });
}

/** Whether both ends of every link say that it is in sync, and the replicas really equal the home. */
export async function areInSync(world: World, replicas = world.replicas): Promise<boolean> {
  const { text } = world.history.stateOf(world.home);
  if (replicas.some((site) => world.history.stateOf(site).text !== text)) return false;
  const links = (await Promise.all([world.home, ...replicas].map((site) => linksOf(world, site)))).flat();
  const named = links.filter(({ to }) => replicas.some(({ name }) => name === to));
  return named.length === 2 * replicas.length && named.every(({ state }) => state === 'in-sync');
}

/** Counts the site's records of one kind. */
export function countRecords({ disks }: SimSite, kind: keyof typeof keyPrefixes): number {
  const prefix = keyPrefixes[kind].charCodeAt(0);
  return [...ascend(disks.file.state.entries, boundsOf(Uint8Array.of(prefix), Uint8Array.of(prefix + 1)))].length;
}

/** The size of the data that the site's parts protect. */
export function earlyBytes({ disks }: SimSite): number {
  const parts = [...ascend(disks.file.state.entries, boundsOf(allParts.from, allParts.to))];
  return parts.reduce((sum, { value }) => sum + partCodec.decode(value).bytes, 0);
}

export function countBlocks({ disks }: SimSite): number {
  return Math.max(...[...disks.volumes.values()].map(({ blocks }) => blocks));
}

await loadVerification();

/** Returns the results of a verification without its progress. */
export async function verifySites(
  node: Replication,
  request: VerifyRequest,
  call?: CallOptions,
): Promise<Verification[]> {
  return (await Array.fromAsync(node.verify(request, call))).filter(({ state }) => state !== 'running');
}
