/** One round of failover.long.test.ts. `COPYSET_TRACE=1` prints each step. */
import { expect, test } from 'vitest';
import { whyNoSites } from '../../support/machine-sites.ts';
import { surviveFailovers } from './failover/survive-failovers.ts';

const missing = whyNoSites();

test.skipIf(missing !== undefined)(
  `the standby takes over from a home that is cut off, and loses nothing${missing ? `, skipped: ${missing}` : ''}`,
  async () => {
    const sites = [{ name: 'a' }, { name: 'b' }];
    const { violations } = await surviveFailovers({ seed: 1, arbiter: 'etcd', sites, faults: ['packets dropped'] });
    expect(violations).toEqual([]);
  },
  600_000,
);
