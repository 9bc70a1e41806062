/** The released programs: what each one could do, and how to get it. A release is named by its commit. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { whyNoCommit } from '../../../../tools/history.ts';
import { root } from '../../../../tools/process.ts';

/** The releases with which the abilities below came or went, oldest first. Any other commit is a later one. */
export const releases = ['f6a5159', '33f4c31c', '28558e9f', '6abb0f50', 'dfbf5e47', '7c9bcd333'] as const;
type Known = (typeof releases)[number];

/** The first release with each ability, and the first one that no longer had it. */
const abilities = {
  sha256Names: ['f6a5159', '7c9bcd333'],
  keys: ['33f4c31c'],
  quotas: ['33f4c31c'],
  acls: ['33f4c31c'],
  sharedCatalogs: ['33f4c31c'],
  s3Volumes: ['33f4c31c'],
  nodes: ['28558e9f'],
  sites: ['28558e9f'],
  backups: ['28558e9f'],
  roles: ['28558e9f'],
  lifecycle: ['28558e9f'],
  objectLock: ['28558e9f'],
  locks: ['28558e9f'],
  encryption: ['28558e9f'],
  hub: ['28558e9f'],
  events: ['28558e9f'],
  targets: ['28558e9f'],
  etagChoice: ['28558e9f'],
  limits: ['6abb0f50'],
  erasure: ['6abb0f50'],
  managedEtcd: ['6abb0f50'],
  checkpoints: ['6abb0f50'],
  commits: ['7c9bcd333'],
} as const satisfies Record<string, readonly [Known, Known?]>;
export type Ability = keyof typeof abilities;

export function isBefore(release: string, other: Known): boolean {
  return releases.slice(0, releases.indexOf(other)).some((each) => each === release);
}

export function has(release: string, ability: Ability): boolean {
  const [first, end]: readonly [Known, Known?] = abilities[ability];
  return !isBefore(release, first) && (end === undefined || isBefore(release, end));
}

/** Whether the commit is newer than all releases in the list, and therefore has format level 15. */
export function hasDataSets(release: string): boolean {
  return releases.every((each) => each !== release);
}

/** Returns the reason why the program of a release cannot be run, if there is one. */
export function whyNoProgram(release: string): string | undefined {
  return process.env.PREPARED_RELEASES === undefined ? whyNoCommit(release) : undefined;
}

/**
 * Returns the directory of a release, with its own dependencies and its own Node. The first call installs it, unless
 * `PREPARED_RELEASES` names a folder that has a directory for each release.
 */
export function programOf(release: string): string {
  const prepared = process.env.PREPARED_RELEASES;
  if (prepared !== undefined) return join(prepared, `${release}/`);
  // Node runs no TypeScript below node_modules, so the usual cache is out of the question.
  const directory = join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'copyset-releases', `${release}/`);
  const installed = join(directory, 'installed');
  if (existsSync(installed)) return directory;
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  const input = execFileSync('git', ['archive', release], { cwd: root, maxBuffer: 2 ** 28 });
  execFileSync('tar', ['-x', '-C', directory], { input });
  execFileSync('npm', ['ci', '--no-audit', '--no-fund'], { cwd: directory, stdio: 'pipe' });
  writeFileSync(installed, '');
  return directory;
}
