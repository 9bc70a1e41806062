/** Keeps a benchmark with several stores apart from the machine's network, if the user may do that. */
import { assert } from '../../src/base/assert.ts';
import { inPrivateNetwork, whyNoPrivateNetwork } from '../run/private-network.ts';
import { minioAddress } from './stores.ts';

/**
 * Replaces this process by one in a private network, unless it is that one. It lacks the variables of our launcher,
 * because they would override those of a baseline's launcher.
 */
export function restartInIsolation(): void {
  if (process.env.BENCH_IS_ISOLATED !== undefined) return;
  const command = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const isolated = whyNoPrivateNetwork() === undefined ? inPrivateNetwork(command, minioAddress) : command;
  const kept = Object.entries(process.env).filter(([name]) => !/^(MALLOC|UV)_/.test(name));
  assert(process.execve !== undefined, 'Linux and macOS have execve');
  process.execve('/usr/bin/env', ['env', 'BENCH_IS_ISOLATED=1', ...isolated], Object.fromEntries(kept));
}
