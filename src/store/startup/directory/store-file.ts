/**
 * `store.json` in the data directory lists the volumes. They must be known before the catalog is opened, because the
 * catalog may have to be rebuilt from their journals. If the file is lost, the volumes under `volumes/` are found by
 * their identity files. The format is described in docs/formats/data-directory.md.
 */
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import { absoluteLocation } from '../../../base/config/volume-location.ts';
import { CopysetError } from '../../../base/errors.ts';
import { firstFormatLevel, requireFormatLevel } from '../../../base/format-level.ts';
import type { StoreId, VolumeId } from '../../../base/ids.ts';
import type { Disk } from '../../disk/disk.ts';
import { readWholeFile, replaceFile } from '../../disk/whole-file.ts';

/**
 * `path` is absolute. In the file, paths inside the data directory are relative to it, so that the directory can be
 * moved.
 */
export type KnownVolume = { readonly id: VolumeId; readonly path: string };

export type StoreFile = {
  readonly storeId: StoreId;
  /** Whether the catalog was created. For a node of a site: whether the catalog lists the node's first volumes. */
  readonly initialised: boolean;
  readonly volumes: readonly KnownVolume[];
  /** Where the catalog is, if it is not on this machine. */
  readonly catalog?: string | undefined;
  /** The name under which this directory's server has joined a site. */
  readonly node?: string | undefined;
};

const fileName = 'store.json';

/** Returns undefined if the file does not exist. */
export async function readStoreFile(disk: Disk): Promise<StoreFile | undefined> {
  const bytes = await readWholeFile(disk, fileName);
  if (bytes === undefined) return undefined;
  const content = parse(bytes);
  if (content === undefined) throw new CopysetError('format.damaged', `${disk.root}/${fileName} is damaged`);
  requireFormatLevel(content.format, `The store in ${disk.root}`, 'store');
  return {
    ...content,
    volumes: content.volumes.map(({ id, path }) => ({ id, path: absoluteLocation(path, disk.root) })),
  };
}

function parse(bytes: Uint8Array): (StoreFile & { readonly format: number }) | undefined {
  try {
    const value = JSON.parse(fromUtf8(bytes) ?? '') as Partial<StoreFile & { format: number }>;
    if (
      typeof value.format !== 'number' ||
      typeof value.storeId !== 'string' ||
      typeof value.initialised !== 'boolean' ||
      !Array.isArray(value.volumes)
    )
      return undefined;
    return value as StoreFile & { format: number };
  } catch {
    return undefined; // JSON.parse throws only SyntaxError
  }
}

export async function writeStoreFile(disk: Disk, file: StoreFile): Promise<void> {
  const volumes = file.volumes.map(({ id, path }) => ({ id, path: relativeTo(disk.root, path) }));
  const content = { format: firstFormatLevel, ...file, volumes };
  await replaceFile(disk, fileName, utf8(`${JSON.stringify(content, null, 2)}\n`));
}

function relativeTo(root: string, path: string): string {
  return path.startsWith(`${root}/`) ? path.slice(root.length + 1) : path;
}
