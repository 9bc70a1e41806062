/**
 * `site.json` in the data directory has what a node of a site with managed etcd must know before its catalog answers.
 * The format is described in docs/formats/data-directory.md.
 */
import { CopysetError } from '../../../base/errors.ts';
import { parseCheckedJson, printCheckedJson } from '../../../contracts/storage/checked-json.ts';
import { lowestFormatLevel, requireReleasedLevel } from '../../../contracts/storage/format-level.ts';
import type { SiteNode, SiteRecord } from '../../catalog/records/site.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { readStoreFile } from '../directory/store-file.ts';

/** A member of etcd on this node. `folder` is relative to the data directory, and is never used for another member. */
export type OwnMember = {
  readonly id: string;
  readonly folder: string;
  /** The peer address at which the member's original may still run. While this is set, the member does not start. */
  readonly mayRunAt?: string | undefined;
  /** A counter for this member and for each other one, by their ids. See member-ages.ts. */
  readonly ages?: Readonly<Record<string, number>> | undefined;
  /** Whether another member has known this one at a higher age. It then never starts again. */
  readonly isOldCopy?: boolean | undefined;
};

type Replacement = {
  /** All replaced clusters, oldest first. */
  readonly clusters: readonly string[];
  /** The number of the recovery for which the node has stopped. It is absent if the node has taken no part. */
  readonly attempt?: number | undefined;
  /** The new cluster, if a node that has taken no part has heard of it. */
  readonly successor?: string | undefined;
};

export type SiteFile = {
  /** The format level, if it is that of an earlier release. It stays until the catalog has been migrated. */
  readonly format?: number | undefined;
  readonly self: SiteNode;
  /** The id of the site's cluster. The node uses no other one. */
  readonly cluster: string;
  /** The client addresses of the voters, as last seen. */
  readonly voters: readonly string[];
  /** The `count` in the cluster's record of member changes when this node first saw these voters. */
  readonly changeCount?: number | undefined;
  /** The site record, as last seen. */
  readonly record: SiteRecord;
  readonly member?: OwnMember | undefined;
  /** The version of etcd with which the node last started. */
  readonly etcdVersion?: string | undefined;
  /** Replaces etcd's quota. Copyset never sets it, and it must be the same on all nodes. */
  readonly quotaBytes?: number | undefined;
  /** Says why this node runs no member and serves nothing, and what to do. */
  readonly halted?: string | undefined;
  /** Set, together with `halted`, once the node knows that a recovery replaces its cluster. */
  readonly replaced?: Replacement | undefined;
  /** The database to which the catalog was moved, as last seen. The node must still know that without a quorum. */
  readonly movedTo?: string | undefined;
  /** Set from a start at a new address until the node has served there. */
  readonly isMoving?: boolean | undefined;
  /** Set until `node init` has finished. */
  readonly isFounding?: boolean | undefined;
};

const fileName = 'site.json';
const soleMemberAdvice =
  'If this node has the only member of etcd, follow "A damaged site.json" in docs/operating/recover-the-catalog.md';

/** Returns undefined if the file does not exist. Rejects with `format.damaged` or `format.unknown_version`. */
export async function findSiteFile(directory: string): Promise<SiteFile | undefined> {
  const bytes = await readWholeFile(openOsDisk(directory), fileName);
  if (bytes === undefined) return undefined;
  const path = `${directory}/${fileName}`;
  const { format, ...rest } = parseCheckedJson<SiteFile>(bytes);
  const isEarlier = requireReleasedLevel(format ?? lowestFormatLevel, `The store in ${directory}`) < lowestFormatLevel;
  const file = isEarlier ? { format, ...rest } : rest;
  const hasLists = Array.isArray(file.voters) && Array.isArray(file.record?.nodes);
  if (hasLists && typeof file.cluster === 'string' && typeof file.self?.id === 'string') return file as SiteFile;
  throw damaged(path);
}

function damaged(path: string): CopysetError {
  const advice = 'If the site works without this node, move the file away and run `copyset node join --force`';
  return new CopysetError('format.damaged', `${path} is damaged. ${advice}. ${soleMemberAdvice}`);
}

/** Like `findSiteFile`, but rejects with `not_found` if the file does not exist. */
export async function readSiteFile(directory: string): Promise<SiteFile> {
  const file = await findSiteFile(directory);
  if (file !== undefined) return file;
  if ((await readWholeFile(openOsDisk(directory), 'site-key')) !== undefined) {
    const advice = 'If the site works without this node, run `copyset node join --force`';
    throw new CopysetError('not_found', `${directory}/${fileName} is missing. ${advice}. ${soleMemberAdvice}`);
  }
  const { catalog } = (await readStoreFile(openOsDisk(directory))) ?? {};
  const advice = catalog?.includes('://')
    ? `Its catalog is at ${catalog}. To add a node to such a site, start it with the same catalog and root key`
    : 'Add it to a site with `copyset node join`, or create a site with `copyset node init`';
  throw new CopysetError('not_found', `${directory} is not a node of a site that runs its own etcd. ${advice}`);
}

export async function writeSiteFile(
  directory: string,
  { format = lowestFormatLevel, ...file }: SiteFile,
): Promise<void> {
  await replaceFile(openOsDisk(directory), fileName, printCheckedJson({ format, ...file }));
}
