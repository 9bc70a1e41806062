/**
 * Finds the nodes of a development site, which `copyset dev --nodes` runs on one machine. The site's directory has no
 * admin socket. Each node has one in its own data directory, `nodes/NAME`.
 *
 * A development group, which `copyset dev --sites` runs, likewise has a data directory for each site, `sites/NAME`.
 * The members of the fleet that `copyset dev --edges` runs have theirs in the site's data directory, in `edges/NAME`.
 */
import { existsSync, readdirSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';

const folderName = 'nodes';
const nodeNamePattern = /^node([1-9]\d?)$/;

/** The names of a site's nodes: `node1`, `node2` and so on. */
export function devNodeNames(count: number): string[] {
  return Array.from({ length: count }, (_, at) => `node${at + 1}`);
}

export function devNodeDirectory(siteDirectory: string, name: string): string {
  return join(siteDirectory, folderName, name);
}

/** Returns 0 unless the directory holds a development site. A node counts even if only its own folder was deleted. */
export function countDevNodes(directory: string): number {
  const folder = join(directory, folderName);
  if (!existsSync(folder) || existsSync(join(directory, 'store.json'))) return 0;
  return Math.max(0, ...readdirSync(folder).map((name) => Number(nodeNamePattern.exec(name)?.[1] ?? 0)));
}

/** The directory of the development site to which a node's data directory belongs, if there is one. */
export function devSiteOf(nodeDirectory: string): string | undefined {
  const folder = dirname(nodeDirectory);
  const isNode = basename(folder) === folderName && nodeNamePattern.test(basename(nodeDirectory));
  return isNode ? dirname(folder) : undefined;
}

/** The names of the sites that `copyset dev --sites` can run. The first one is the home of the example bucket. */
export const devSiteNames = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'] as const;

export function devSiteDirectory(groupDirectory: string, name: string): string {
  return join(groupDirectory, 'sites', name);
}

/** Returns 0 unless the directory holds a development group. A site counts if a later one has a directory. */
export function countDevSites(directory: string): number {
  if (existsSync(join(directory, 'store.json'))) return 0;
  return devSiteNames.findLastIndex((name) => existsSync(devSiteDirectory(directory, name))) + 1;
}

/** Returns the first site's data directory for the directory of a development group, and otherwise `directory`. */
export function firstDevSiteOr(directory: string): string {
  return countDevSites(directory) === 0 ? directory : devSiteDirectory(directory, devSiteNames[0]);
}

export const devFleetFolder = 'edges';

/** The names of a development fleet's members: `gpu1`, `gpu2` and so on. */
export function devMemberNames(count: number): string[] {
  return Array.from({ length: count }, (_, at) => `gpu${at + 1}`);
}

/** Returns 0 unless the store has a development fleet. A member counts if a later one has a directory. */
export function countDevMembers(directory: string): number {
  const folder = join(directory, devFleetFolder);
  if (!existsSync(folder)) return 0;
  return Math.max(0, ...readdirSync(folder).map((name) => Number(/^gpu([1-9]\d?)$/.exec(name)?.[1] ?? 0)));
}
