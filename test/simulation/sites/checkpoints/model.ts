/**
 * What docs/checkpoints.md promises, as pure functions of a site's files. They use none of the server's code, and never
 * read a commit: the test knows what it has committed, and recognizes the commit's object by its ETag.
 */
import { present } from '../../../../src/base/assert.ts';

export type File = { readonly bytes: number; readonly etag: string };
export type StoredFile = File & { readonly isTagged: boolean; readonly modifiedAtMs: number };
/** The current objects of a site, in the order of their keys. */
export type Files = ReadonlyMap<string, StoredFile>;

/** The name and the keys are relative to the run, so that a copy of the commit describes the copy of the run. */
export type Commit = { readonly name: string; readonly step: number; readonly files: ReadonlyMap<string, File> };

export type Checkpoint = Commit & {
  /** It is the same in all sites, and differs for each commit. */
  readonly id: string;
  readonly path: string;
  readonly commitKey: string;
  readonly bytes: number;
  /** The keys of the committed files that still have their sizes and ETags. */
  readonly keys: readonly string[];
  readonly isIntact: boolean;
};

export type Rule = { readonly keep: number; readonly every: number; readonly graceMs: number };

/** The runs of the tests are the folders in the bucket's root. */
export function runOf(key: string): string {
  return key.slice(0, key.indexOf('/') + 1);
}

export function isCommitKey(key: string): boolean {
  return key.startsWith(`${runOf(key)}.copyset/commits/`);
}

/** Returns the files of a folder, or the one object. */
export function filesAt(files: Files, path: string): [string, StoredFile][] {
  return [...files].filter(([key]) => (path.endsWith('/') ? key.startsWith(path) : key === path));
}

export function bytesOf(files: Iterable<File>): number {
  return [...files].reduce((sum, { bytes }) => sum + bytes, 0);
}

/** Returns all commits of a run, beginning with the newest. `known` has the commits by the ETags of their objects. */
export function commitsOf(files: Files, run: string, known: ReadonlyMap<string, Commit>): Checkpoint[] {
  return filesAt(files, `${run}.copyset/commits/`).map(([commitKey, { etag }]) => {
    const commit = present(known.get(etag), `the request that wrote ${commitKey}`);
    const keys = [...commit.files].flatMap(([name, file]) => {
      const now = files.get(run + name);
      return now?.etag === file.etag && now.bytes === file.bytes ? run + name : [];
    });
    const [id, path, bytes] = [`${commitKey} ${etag}`, run + commit.name, bytesOf(commit.files.values())];
    return { ...commit, id, path, commitKey, bytes, keys, isIntact: keys.length === commit.files.size };
  });
}

/** Only the newest commit of each checkpoint counts. */
export function counting(commits: readonly Checkpoint[]): Checkpoint[] {
  return commits.filter((commit) => commit === commits.find(({ name }) => name === commit.name));
}

export type Answer =
  | { readonly outcome: 'found'; readonly checkpoint: Checkpoint; readonly mustWarn: boolean }
  | { readonly outcome: 'none' | 'unclear' };

export function latestOf(files: Files, run: string, [newest, previous]: readonly Checkpoint[]): Answer {
  if (newest?.isIntact) return { outcome: 'found', checkpoint: newest, mustWarn: false };
  if (newest !== undefined && previous?.isIntact && previous.step < newest.step)
    return { outcome: 'found', checkpoint: previous, mustWarn: true };
  return { outcome: filesAt(files, run).length === 0 ? 'none' : 'unclear' };
}

/** Returns those that count toward the deletion of `old`, if they are also durable. */
export function successorsOf(old: Checkpoint, checkpoints: readonly Checkpoint[]): Checkpoint[] {
  return checkpoints.filter(
    ({ isIntact, commitKey, step, files, bytes }) =>
      isIntact &&
      commitKey < old.commitKey &&
      step > old.step &&
      files.size >= old.files.size &&
      100 * bytes >= 99 * old.bytes,
  );
}

export function isKept({ path, name }: Checkpoint, files: Files): boolean {
  const mark = `${runOf(path)}.copyset/always-keep/${name.replace('/', '')}`;
  return files.has(mark) || filesAt(files, path).some(([, { isTagged }]) => isTagged);
}

export function isProtected(checkpoint: Checkpoint, files: Files, { every }: Rule): boolean {
  return checkpoint.step % every === 0 || isKept(checkpoint, files);
}
