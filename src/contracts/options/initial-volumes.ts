/** The `volumes` option: how many volumes to create in the data directory, or a list of paths. */

import { integer, path, splitList, type ValueType } from '../../base/config/value.ts';
import { absoluteLocation, isUrl } from '../storage/volume-location.ts';
import { domain, storageKind, volumeWeight as weight } from './values.ts';

/**
 * A volume to create. `path` is a directory on its own disk, or a URL. The other fields mean the same as the flags of
 * `copyset volume add`.
 */
export type VolumeSpec = {
  readonly path: string;
  readonly weight?: number;
  readonly domain?: string;
  readonly kind?: string;
};

/** A number stands for the directories `volumes/v1`, `v2`, ... in the data directory. */
export type InitialVolumes = number | readonly VolumeSpec[];

/** The volumes that the option lists one by one. */
export function placesOf(volumes: InitialVolumes): readonly VolumeSpec[] {
  return typeof volumes === 'number' ? [] : volumes;
}

/** The absolute paths and URLs that the configuration lists. */
export function pathsOf(volumes: InitialVolumes): string[] {
  return typeof volumes === 'number' ? [] : volumes.map(({ path }) => absoluteLocation(path));
}

const maxVolumes = 256;
const volumeCount = integer(0, maxVolumes);

export const initialVolumes: ValueType<InitialVolumes> = {
  form: `0..${maxVolumes}|PATH,...`,
  read: (text) => volumeCount.read(text) ?? readPaths(text),
  print: (value) => (typeof value === 'number' ? String(value) : value.map(printSpec).join()),
  repeats: true,
  standsAlone: (text) => volumeCount.read(text) !== undefined,
  rows: {
    main: 'path',
    fields: { path: { ...path, form: 'an absolute path or a URL', read: absolute }, weight, domain, kind: storageKind },
    of: (rows) => validateSpecs(rows as readonly VolumeSpec[]),
  },
};

/** Splits a comma-separated list of locations. A URL can itself contain commas: hdfs://HOST1,HOST2/PATH. */
function readPaths(text: string): readonly VolumeSpec[] | undefined {
  // A URL has no second scheme, so spaces before one separate two URLs.
  const list = text.replaceAll(/(?<![, ]) +(?=(?:hdfs|s3):\/\/)/g, ',');
  const locations = splitList(list, /^(?:\/|[a-z0-9]+:\/\/|$)/);
  const paths = locations.map((location) =>
    isUrl(location) || !location.includes(',') ? absolute(location) : undefined,
  );
  return paths.every((each) => each !== undefined) ? validateSpecs(paths.map((each) => ({ path: each }))) : undefined;
}

function absolute(text: string): string | undefined {
  return text.startsWith('/') || isUrl(text) ? path.read(text) : undefined;
}

/** Returns undefined if the list is empty, is too long or contains a path twice. */
function validateSpecs(specs: readonly VolumeSpec[]): readonly VolumeSpec[] | undefined {
  const paths = new Set(specs.map((spec) => spec.path.replace(/(?<!\/)\/+$/, '')));
  const hasPaths = specs.every((spec) => spec.path !== undefined);
  return hasPaths && specs.length > 0 && specs.length <= maxVolumes && paths.size === specs.length ? specs : undefined;
}

function printSpec(spec: VolumeSpec): string {
  const notes = [spec.weight === undefined ? '' : `weight ${spec.weight}`, spec.domain ?? '', spec.kind ?? ''].filter(
    Boolean,
  );
  return notes.length === 0 ? spec.path : `${spec.path} (${notes.join(', ')})`;
}
