/**
 * Where the commits and the marks of a run are. The names of commits count down, so that listings and copies meet the
 * newest one first.
 */
import { parentFolder } from './last-files/names.ts';

/** This folder of a run belongs to the store. */
export const ownFolder = '.copyset/';
export const commitsFolder = `${ownFolder}commits/`;
export const marksFolder = `${ownFolder}always-keep/`;

const digits = 12;
export const maxCommitNumber = 10 ** digits - 1;

/** A commit repeats the name of its checkpoint in this metadata field. Copies may lose it, so readers do without. */
export const checkpointField = 'copyset-checkpoint';

/** The first commit of a run has the number 0. */
export function commitKey(run: string, number: number): string {
  return `${run}${commitsFolder}${String(maxCommitNumber - number).padStart(digits, '0')}.json`;
}

/** Returns undefined unless the key is that of a commit. */
export function parseCommitKey(key: string): { readonly run: string; readonly number: number } | undefined {
  if (!key.endsWith('.json')) return undefined;
  const [, run, name] = /^(.*\/|)\.copyset\/commits\/(\d{12})\.json$/s.exec(key) ?? [];
  return run === undefined ? undefined : { run, number: maxCommitNumber - Number(name) };
}

/**
 * No rule deletes the checkpoint at `path` while this empty object exists. It sorts before the commits, so that a copy
 * in the order of the keys never has a commit without its mark.
 */
export function markKey(path: string): string {
  const run = parentFolder(path);
  return `${run}${marksFolder}${path.slice(run.length).replace(/\/$/, '')}`;
}

export function isMark(key: string): boolean {
  return `/${key}`.includes(`/${marksFolder}`);
}

/** Returns the subfolder of the run that contains the key, or else the key itself. */
export function entryOf(run: string, key: string): string {
  const slash = key.indexOf('/', run.length);
  return slash < 0 ? key : key.slice(0, slash + 1);
}
