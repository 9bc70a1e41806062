/**
 * `store.json` in the data directory lists the volumes. They must be known before the catalog is opened, because the
 * catalog may have to be rebuilt from their journals. If the file is lost, the volumes under `volumes/` are found by
 * their identity files. The format is described in docs/formats/data-directory.md.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { CopysetError } from '../../../base/errors.ts';
import { parseCheckedJson, printCheckedJson } from '../../../contracts/storage/checked-json.ts';
import { lowestFormatLevel, requireReleasedLevel } from '../../../contracts/storage/format-level.ts';
import type { StoreId, VolumeId } from '../../../contracts/storage/ids.ts';
import { absoluteLocation } from '../../../contracts/storage/volume-location.ts';
import type { Disk } from '../../disk/disk.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';

/**
 * `path` is absolute. In the file, paths inside the data directory are relative to it, so that the directory can be
 * moved.
 */
export type KnownVolume = { readonly id: VolumeId; readonly path: string };

export type StoreFile = {
  /** The format level, which is the lowest current one by default. */
  readonly format?: number;
  readonly storeId: StoreId;
  /** Whether the catalog was created. For a node of a site: whether the catalog lists the node's first volumes. */
  readonly initialised: boolean;
  readonly volumes: readonly KnownVolume[];
  /** Where the catalog is, if it is not on this machine. */
  readonly catalog?: string | undefined;
  /** The name under which this directory's server has joined a site. */
  readonly node?: string | undefined;
};

type Content = StoreFile & { readonly format: number };

const fileName = 'store.json';

export function hasStoreFile(directory: string): boolean {
  return existsSync(join(directory, fileName));
}

/** Returns undefined if the file does not exist. */
export async function readStoreFile(disk: Disk): Promise<StoreFile | undefined> {
  const bytes = await readWholeFile(disk, fileName);
  if (bytes === undefined) return undefined;
  const content = parseCheckedJson<Content>(bytes);
  if (!isComplete(content)) {
    const advice = 'Restore it from a copy, or move it away and start the server with all its volumes configured';
    throw new CopysetError('format.damaged', `${disk.root}/${fileName} is damaged. ${advice}`);
  }
  requireReleasedLevel(content.format, `The store in ${disk.root}`);
  return {
    ...content,
    volumes: content.volumes.map(({ id, path }) => ({ id, path: absoluteLocation(path, disk.root) })),
  };
}

function isComplete(content: Partial<Content>): content is Content {
  return (
    typeof content.format === 'number' &&
    typeof content.storeId === 'string' &&
    typeof content.initialised === 'boolean' &&
    Array.isArray(content.volumes)
  );
}

export async function writeStoreFile(disk: Disk, file: StoreFile): Promise<void> {
  const volumes = file.volumes.map(({ id, path }) => ({ id, path: relativeTo(disk.root, path) }));
  const content = { format: lowestFormatLevel, ...file, volumes };
  await replaceFile(disk, fileName, printCheckedJson(content));
}

function relativeTo(root: string, path: string): string {
  return path.startsWith(`${root}/`) ? path.slice(root.length + 1) : path;
}
