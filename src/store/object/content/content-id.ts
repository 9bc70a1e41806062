/**
 * Each revision of a hub has a copy of every file. The copies get the same content id, so a quota counts them once.
 * The id comes from the blocks and not from `hub-hash`, because equal files take space twice if they were encrypted
 * separately, or cut differently. A copy inherits it, because the blocks of a version may be replaced later.
 */

import { startHash } from '../../../base/hash/hash.ts';
import { isInRepository } from '../../../contracts/hub/layout.ts';
import type { NewVersion } from '../../catalog/versions.ts';
import { declaredHash } from './declared-hash.ts';

const idBytes = 16;

/** Whether a new version with this key and these headers gets a content id. */
export function isHubFile(version: Pick<NewVersion, 'key' | 'metadata'>): boolean {
  return declaredHash(version) !== undefined && isInRepository(version.key);
}

/** Gives the file of a hub an id, unless it has one. */
export function withContentId(version: NewVersion): NewVersion {
  if (!isHubFile(version) || version.contentId !== undefined || version.bytes === 0) return version;
  const { bytes, blocks, manifest } = version;
  const hash = startHash('sha256').update(`${bytes} ${manifest === undefined ? 'blocks' : 'manifest'} `);
  for (const { name } of manifest === undefined ? blocks : [manifest]) hash.update(name);
  return { ...version, contentId: Buffer.from(hash.digest('hex'), 'hex').subarray(0, idBytes) };
}
