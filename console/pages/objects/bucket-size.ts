import type { BucketStatus } from '../../../src/contracts/admin/contract.ts';

/** Marks a number of a large bucket, which is not exact. */
export function approximate({ sizeIs }: Pick<BucketStatus, 'sizeIs'>, text: string): string {
  return { exact: '', earlier: 'about ', 'at least': 'over ' }[sizeIs] + text;
}
