/** All faults, by the names that the report uses. */
import { diskFaults } from './disks.ts';
import type { Fault } from './fault.ts';
import { fleetFaults } from './fleet.ts';
import { machineFaults } from './machines.ts';
import { memberFaults } from './members.ts';
import { oldCopyFaults } from './old-copies.ts';

export const faults: Readonly<Record<string, Fault>> = {
  ...machineFaults,
  ...diskFaults,
  ...oldCopyFaults,
  ...memberFaults,
  ...fleetFaults,
};
