import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { BucketStatus } from '../../../src/contracts/admin/contract.ts';

/** Marks a number of a large bucket, which is not exact. */
export function approximate({ sizeIs }: Pick<BucketStatus, 'sizeIs'>, text: string): string {
  return { exact: '', earlier: 'about ', 'at least': 'over ' }[sizeIs] + text;
}

/** Returns the bytes in each placement, or undefined if the bucket has only one or has not been counted yet. */
export function sizesByPlacement(status: BucketStatus) {
  const { usedBytes = 0, cold } = status;
  if (cold?.usedBytes === undefined) return undefined;
  const print = (bytes: number) => approximate(status, printBytes(bytes));
  return {
    ordinary: print(Math.max(0, usedBytes - cold.usedBytes)),
    cold: print(cold.usedBytes),
    waiting: cold.waitingBytes ? print(cold.waitingBytes) : undefined,
  };
}
