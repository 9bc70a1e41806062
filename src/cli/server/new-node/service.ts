/** Finds and starts the systemd service of the package. */

import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { promisify } from 'node:util';
import { systemClock } from '../../../base/clock.ts';
import { readConfigFile } from '../../../base/config/file.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { connectAdmin } from '../../../clients/admin/client.ts';
import { serverOptionNames, serverTable } from '../../../server/options/table.ts';
import type { FileOwner } from '../../../store/startup/directory/file-owner.ts';

export type Service = { readonly config: string; readonly user: FileOwner; readonly canStart: boolean };

const run = promisify(execFile);
const config = '/etc/copyset.yaml';
const unitFolders = ['/etc/systemd/system', '/usr/lib/systemd/system', '/lib/systemd/system'];
const startTimeoutMs = 120_000;
const retryMs = 250;

/** Returns the service if it is installed, runs this data directory, and can be managed by this user. */
export async function serviceOf(directory: string): Promise<Service | undefined> {
  const isInstalled = existsSync(config) && unitFolders.some((folder) => existsSync(`${folder}/copyset.service`));
  if (!isInstalled || process.geteuid?.() !== 0) return undefined;
  const configured = (await readConfigFile(serverTable, config, serverOptionNames)).entries.get('dir')?.value;
  if (typeof configured !== 'string' || resolve(configured) !== directory) return undefined;
  const idOf = async (flag: string) => Number(await output('id', [flag, 'copyset']));
  const user = { uid: await idOf('-u'), gid: await idOf('-g') };
  return { config, user, canStart: existsSync('/run/systemd/system') };
}

/** Starts the service now and at every boot. Resolves when the node answers, and rejects if that takes two minutes. */
export async function startService(directory: string): Promise<void> {
  await output('systemctl', ['enable', '--now', 'copyset']);
  const endMs = systemClock.monotonicMs() + startTimeoutMs;
  while ((await connectAdmin(directory).status({}).catch(throwIfBug)) === undefined) {
    const state = await output('systemctl', ['show', '--property=SubState', '--value', 'copyset']);
    if (['auto-restart', 'failed', 'dead'].includes(state) || systemClock.monotonicMs() > endMs) {
      const problem = 'The node is set up, but its service has not started';
      throw new CopysetError('precondition_failed', `${problem}. \`journalctl -u copyset\` says why`);
    }
    await systemClock.sleep(retryMs);
  }
}

async function output(program: string, args: readonly string[]): Promise<string> {
  const { stdout } = await run(program, args, { timeout: startTimeoutMs }).catch((cause: Error) => {
    throw new CopysetError('precondition_failed', cause.message.trim(), { cause });
  });
  return stdout.trim();
}
