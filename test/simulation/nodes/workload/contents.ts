/**
 * The buckets, keys and contents of the clients. There are few of each, so that clients compete for keys, and so that
 * new objects often need a block that is being collected.
 */
import { concatBytes } from '../../../../src/base/bytes.ts';
import { startHash } from '../../../../src/base/hash/hash.ts';
import { type Random, seededRandom } from '../../../../src/base/random.ts';
import type { ObjectPath } from '../../../../src/store/object/store.ts';
import { blockBytes } from '../site/node.ts';

/** A block of the bucket `pairs` has no spare copy, so any wrong delete leaves it without a quorum. */
export const buckets = [
  { name: 'plain', copies: 3, versioning: undefined },
  { name: 'pairs', copies: 2, versioning: undefined },
  { name: 'versioned', copies: 3, versioning: 'enabled' },
  { name: 'suspended', copies: 2, versioning: 'suspended' },
] as const;

export const busyKeys: readonly ObjectPath[] = buckets.flatMap(({ name: bucket, versioning }) =>
  (versioning === undefined ? ['a', 'b'] : ['a']).map((key) => ({ bucket, key })),
);

const busyBlocks = 8;

/** These objects are written once. They are there to be moved, repaired and scrubbed. */
export const archive = Array.from({ length: 4 }, (_, at) => ({
  path: { bucket: at === 0 ? 'plain' : 'pairs', key: `archive${at}` },
  bytes: concatBytes(...[0, 1, 2].map((each) => blockOf(busyBlocks + 3 * at + each))),
}));

/** Only sites with a code have this object. Its one block is large enough to be spread over all data fragments. */
export const largeObject = { path: { bucket: 'large', key: 'archive' }, bytes: seededRandom(0).bytes(2 ** 17 + 1) };

/** Mostly one or two blocks, and sometimes so many that the object needs a manifest. */
export function drawContent(random: Random): Uint8Array {
  const count = random.integer(12) === 0 ? 4 : 1 + random.integer(2);
  return concatBytes(...Array.from({ length: count }, () => blockOf(random.integer(busyBlocks))));
}

export function etagOf(bytes: Uint8Array): string {
  return startHash('md5').update(bytes).digest('hex');
}

function blockOf(number: number): Uint8Array {
  return seededRandom(number).bytes(blockBytes);
}
