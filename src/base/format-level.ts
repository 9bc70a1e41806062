/**
 * The format levels that this program can use. Data directories, volumes, catalogs and backups state their level, and
 * are refused before anything is written to them if it is outside this range. See docs/design/project.md.
 */
import { nameAlgorithm } from './block-name.ts';
import { CopysetError } from './errors.ts';

/** The level of new stores, and the lowest that is accepted. It never changes once a version has been published. */
export const firstFormatLevel = 14;

/** The highest level that this program can read and write. store/catalog/format-level.ts raises a store to it. */
export const supportedFormatLevel = 14;

const importAdvice =
  'start a new store with its own directory, volumes, catalog and backups, and copy the objects into that one with ' +
  '`copyset import --all-buckets --from-endpoint OLD_URL --from-credentials OLD_KEY_FILE --dir NEW_DIRECTORY`';

const remedies = {
  store: `Serve it with the program that wrote it, ${importAdvice}`,
  backup: `Restore and serve it with the program that wrote it, ${importAdvice}`,
  edge: 'An edge is only a cache, so run `copyset edge serve` with an empty directory',
};

/** Throws `format.unknown_version` unless this program supports the level. `what` is the subject of the message. */
export function requireFormatLevel(level: number | undefined, what: string, kind: keyof typeof remedies): void {
  if (level === undefined || level < firstFormatLevel) {
    const problem = `${what} was written by a development build of Copyset, whose format this program cannot read`;
    throw new CopysetError('format.unknown_version', `${problem}. It was not changed. ${remedies[kind]}`);
  }
  if (level > supportedFormatLevel) {
    const problem = `${what} has format level ${level}; this program supports levels up to ${supportedFormatLevel}`;
    throw new CopysetError('format.unknown_version', problem);
  }
}

/** Throws `format.unknown_version` unless `algorithm` is the multihash code of BLAKE3. */
export function requireNameAlgorithm(algorithm: number, what: string, kind: keyof typeof remedies): void {
  if (algorithm === nameAlgorithm) return;
  const problem = `${what} names its blocks by another hash than BLAKE3, so this program cannot read it`;
  throw new CopysetError('format.unknown_version', `${problem}. It was not changed. ${remedies[kind]}`);
}
