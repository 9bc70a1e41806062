/**
 * Runs a command in a private network namespace whose routes use the congestion control CUBIC. Over loopback, BBR
 * reaches only half the throughput. The settings of the machine do not change.
 */
import { spawnSync } from 'node:child_process';

/** The congestion control of a route applies to both ends of its connections. The most specific route is used. */
const setUp = `
ip link set lo up
for net in 127.0.0.0/8 127.0.0.1; do
  ip route replace local $net dev lo proto kernel scope host src 127.0.0.1 congctl cubic table local
done`;

/** Returns undefined if a private network is possible, otherwise the reason. */
export function whyNoPrivateNetwork(): string | undefined {
  if (process.getuid?.() !== 0) return 'only root can create a private network';
  return works('unshare', '-n', 'ip', 'link') ? undefined : 'unshare or ip does not work';
}

/** The loopback device of the network also gets `address`. */
export function inPrivateNetwork(command: readonly string[], address?: string): readonly string[] {
  const adding = [
    `ip address add ${address}/32 dev lo`,
    `ip route replace local ${address} dev lo congctl cubic table local`,
  ];
  const script = [setUp, ...(address === undefined ? [] : adding), 'exec "$@"'].join('\n');
  return ['unshare', '-n', 'sh', '-c', script, 'sh', ...command];
}

export const serverCore = 0;
export const loadCore = 1;

/** The command that pins another one to these cores; empty if there is only one core or no `taskset`. */
export function pinnedTo(cores: readonly number[]): readonly string[] {
  const both = [serverCore, loadCore].every((each) => works('taskset', '-c', String(each), 'true'));
  return both ? ['taskset', '-c', cores.join()] : [];
}

function works(command: string, ...args: readonly string[]): boolean {
  const { error, status } = spawnSync(command, args, { stdio: 'ignore' });
  return error === undefined && status === 0;
}
