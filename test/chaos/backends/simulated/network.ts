/** Simulated machines on a simulated switch. */
import { mkdirSync } from 'node:fs';
import { directoryAt, diskAt } from '../../../virtual/files/disk.ts';
import { addMachine, type VirtualMachine } from '../../../virtual/machine.ts';
import {
  blockConnections,
  crossings,
  dropPackets,
  heal,
  limit,
  locate,
  setDistance,
} from '../../../virtual/network/links.ts';
import { leap, tester } from '../../../virtual/scheduler.ts';
import type { Host, Network } from '../backend.ts';
import { SimulatedHost } from './host.ts';

function machineOf(host: Host): VirtualMachine {
  return (host as SimulatedHost).machine;
}

export function simulatedNetwork(logFolder: string): Network {
  const folder = '/shared';
  mkdirSync(folder, { recursive: true });
  return {
    folder,
    ownAddress: tester.machine.address,
    add: async (name) => new SimulatedHost(addMachine(name), logFolder),
    cutPowerOfFolder: (path) => diskAt(path).losePower(directoryAt(path)),
    dropPackets: async (from, to) => dropPackets(from.map(machineOf), to.map(machineOf)),
    blockConnections: async (from, to) => blockConnections(from.map(machineOf), to.map(machineOf)),
    setDistance: async (distance) => setDistance(distance),
    locate: async (host, location) => locate(machineOf(host), location),
    crossings: async () => crossings(),
    leap,
    heal: async () => heal(),
    limit: async (host, megabits) => limit(machineOf(host), megabits),
  };
}
