/** Recognizes the layout of the releases whose values had no checksums. */
import type { Page, Read } from './answers.ts';
import type { KeySpace } from './transaction.ts';

export function layoutReads({ head, secretKey, unchecked }: KeySpace): Read[] {
  return [head, secretKey, unchecked].map((key) => ({ key }));
}

/**
 * `pages` begins with the answers to `layoutReads`. Damage can empty the head key too, so that sign alone must not lead
 * to a second checksum on every value.
 */
export function isUnchecked(pages: readonly Page[]): boolean {
  const [head, secret, cursor] = pages.map(({ records }) => records[0]);
  return head?.value.byteLength === 0 && (secret === undefined || cursor !== undefined);
}
