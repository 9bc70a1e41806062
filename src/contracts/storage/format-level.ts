/**
 * The format levels that this program can use. Data directories, volumes, catalogs and backups state their level, and
 * are refused before anything is written to them if it is unknown. See docs/design/project.md.
 */
import { CopysetError } from '../../base/errors.ts';

/** The lowest level that needs no migration. store/migrations brings older stores to it. */
export const lowestFormatLevel = 14;

/**
 * The highest level that this program can read and write. The catalog of a new store has it, and
 * store/catalog/format-level.ts raises an older one to it.
 */
export const supportedFormatLevel = 15;

/** The first level with forks, with checkpoints that name their data, and with hub commits that store only changes. */
export const dataSetsLevel = 15;

/** The first level with cold placements. An older program would move cold objects back. */
export const coldPlacementLevel = 15;

/** Only builds between two releases have written these levels, so they have no migration. */
const unreleasedLevels = [7, 8, 9, 10, 12, 13];

/**
 * Returns the level, or 1 for data from before there were levels. Throws `format.unknown_version` unless this program
 * can use it, if need be through a migration. `what` is the subject of the message.
 */
export function requireReleasedLevel(stated: number | undefined, what: string): number {
  const level = stated ?? 1;
  if (level > supportedFormatLevel) {
    const problem = `${what} has format level ${level}; this program supports levels up to ${supportedFormatLevel}`;
    throw new CopysetError('format.unknown_version', problem);
  }
  if (unreleasedLevels.includes(level)) {
    throw new CopysetError(
      'format.unknown_version',
      `${what} has format level ${level}, which no release has written. It was not changed. Serve it with the ` +
        'program that wrote it, start a new store with its own directory, volumes, catalog and backups, and copy ' +
        'the objects into that one with `copyset import --all-buckets --from-endpoint OLD_URL --from-credentials ' +
        'OLD_KEY_FILE --dir NEW_DIRECTORY`',
    );
  }
  return level;
}

/** Like `requireReleasedLevel`, but also throws if the data has not been migrated yet. */
export function requireFormatLevel(stated: number | undefined, what: string): void {
  if (requireReleasedLevel(stated, what) >= lowestFormatLevel) return;
  throw earlierFormatError(what);
}

/** The refusal of everything except a starting server. */
export function earlierFormatError(what: string, details: Readonly<Record<string, string>> = {}): CopysetError {
  const hint = 'start its server once with this program, which migrates it';
  return new CopysetError('format.unknown_version', `${what} has the format of an earlier release`, {
    details: { ...details, hint },
  });
}

/** The first format level at which the drivers store checksums. */
export const firstCheckedLevel = 11;
