/** Machines in namespaces, on a bridge. */
import type { Machine } from '../../../store/cluster/machines/machine.ts';
import type { Network as Bridge } from '../../../store/cluster/machines/network.ts';
import type { Host, Network } from '../backend.ts';
import { type Hardware, RealHost } from './host.ts';

const fullSpeedMegabits = 10_000;

function machineOf(host: Host): Machine {
  return (host as RealHost).machine;
}

export function realNetwork(bridge: Bridge, logFolder: string, hardware: Hardware): Network {
  return {
    folder: bridge.folder,
    ownAddress: bridge.ownAddress,
    add: async (name) => new RealHost(await bridge.add(name), logFolder, hardware),
    dropPackets: (from, to) => bridge.dropPackets(from.map(machineOf), to.map(machineOf)),
    blockConnections: (from, to) => bridge.blockConnections(from.map(machineOf), to.map(machineOf)),
    setDistance: (distance) => bridge.setDistance(distance),
    locate: (host, location) => bridge.locate(machineOf(host), location),
    crossings: () => bridge.crossings(),
    heal: () => bridge.heal(),
    limit: (host, megabits) => bridge.limit(machineOf(host), Math.min(megabits, fullSpeedMegabits)),
  };
}
