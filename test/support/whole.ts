/** Most test stores lie on one disk, or have one server for their catalog, so they can be whole but never safe. */
import type { Safety } from '../../src/contracts/admin/contract.ts';

/** Whether all configured copies exist. */
export function isWhole(safety: Safety | undefined): safety is 'safe' | 'exposed' {
  return safety === 'safe' || safety === 'exposed';
}

/** Matches such a value of `safety` in an assertion. */
export const whole = { asymmetricMatch: isWhole, toString: () => 'safe or exposed' };
