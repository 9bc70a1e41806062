/** All faults, by the names that the report uses. */
import { damagedCopies } from './damage/copies.ts';
import { damagedStores } from './damage/stores.ts';
import { diskFaults } from './disks.ts';
import { domainFaults } from './domains.ts';
import { failingDiskFaults } from './failing-disks.ts';
import type { Fault } from './fault.ts';
import { fleetFaults } from './fleet.ts';
import { followerFaults } from './followers.ts';
import { fullDiskFaults } from './full-disks.ts';
import { machineFaults } from './machines.ts';
import { memberFaults } from './members.ts';
import { oldCopyFaults } from './old-copies.ts';
import { quotaFaults } from './quotas.ts';
import { restoreFaults } from './restores.ts';
import { siteFaults } from './sites.ts';
import { timeFaults } from './time.ts';

export const faults: Readonly<Record<string, Fault>> = {
  ...machineFaults,
  ...diskFaults,
  ...fullDiskFaults,
  ...failingDiskFaults,
  ...damagedStores,
  ...damagedCopies,
  ...domainFaults,
  ...oldCopyFaults,
  ...memberFaults,
  ...fleetFaults,
  ...timeFaults,
  ...quotaFaults,
  ...restoreFaults,
  ...followerFaults,
  ...siteFaults,
};
