/** Skips the tests of this folder on a machine without etcd. */
import { beforeEach } from 'vitest';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';

const missing = whyNoEtcd();
export const hasEtcd = missing === undefined;

/** Skips every test of the calling file if etcd is missing, and says why. `beforeAll` still runs. */
export function skipWithoutEtcd(): void {
  beforeEach(({ skip }) => skip(!hasEtcd, `skipped: ${missing}`));
}
