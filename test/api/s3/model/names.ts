/**
 * A few names and contents, so that operations often affect the same object. They include difficult cases for listings,
 * paths and XML.
 */
import { seededRandom } from '../../../../src/base/random.ts';

export const bucketNames = ['alpha', 'beta'] as const;

/** One key is a prefix of others, one needs encoding, and the last two have the opposite order in UTF-16. */
export const keys = ['a', 'a/', 'a/../b', 'a/b c+%&é', '\uFF21/x', '\u{1F600}/x'] as const;

/** The minimum size of all parts except the last; the tested store uses the same value. */
export const minPartBytes = 16 * 1024;

const random = seededRandom(7);

/** Sizes around the block size, the minimum part size, and the limit for MD5 ETags. */
export const contents = {
  empty: new Uint8Array(0),
  word: Buffer.from('hello'),
  short: random.bytes(3000),
  part: random.bytes(minPartBytes),
  blocks: random.bytes(minPartBytes * 2 + 17),
  long: random.bytes(70 * 1024),
} as const satisfies Record<string, Uint8Array>;

export type ContentName = keyof typeof contents;
export const contentNames = Object.keys(contents) as ContentName[];
