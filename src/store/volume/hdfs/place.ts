/**
 * The location of an HDFS volume and the names of its files. See docs/formats/volume-hdfs.md.
 *
 * All data is in one directory, whose name has the fencing token of the owner. A new owner renames it. HDFS then
 * rejects every late write, rename and delete of the previous owner, because their paths no longer exist.
 */
import { hex8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { WebHdfs } from '../../../clients/webhdfs/webhdfs.ts';

export type HdfsPlace = {
  readonly client: WebHdfs;
  /** The absolute path of the volume's directory, without a trailing `/`. */
  readonly root: string;
  /** How many copies HDFS keeps of each file. The default is the cluster's setting. */
  readonly replication?: number | undefined;
  /** The HDFS block size. The default is the cluster's setting. */
  readonly blockBytes?: number | undefined;
};

export function placeVolume(place: HdfsPlace): HdfsPlace {
  const names = place.root.split('/').filter((name) => name !== '');
  if (names.length === 0 || names.includes('.') || names.includes('..') || place.root.includes(':')) {
    throw new CopysetError(
      'request.invalid',
      `"${place.root}" must be a directory below / in HDFS, without ":" and without . or .. as a name`,
    );
  }
  return { ...place, root: `/${names.join('/')}` };
}

/** Describes the volume's location for messages. */
export function placeText({ root }: HdfsPlace): string {
  return `HDFS directory ${root}`;
}

export function identityPath({ root }: HdfsPlace): string {
  return `${root}/identity.json`;
}

/** The directory that holds files until they are completely written. */
export function uploadsPath({ root }: HdfsPlace): string {
  return `${root}/uploads`;
}

export function dataPath({ root }: HdfsPlace, token: number): string {
  return `${root}/data.${hex8(token)}`;
}

/** Returns the fencing token in the name of a data directory, or undefined for any other name. */
export function tokenOf(name: string): number | undefined {
  const [, token] = /^data\.([0-9a-f]{8})$/.exec(name) ?? [];
  return token === undefined ? undefined : Number.parseInt(token, 16);
}

export const ownerName = 'owner.json';
