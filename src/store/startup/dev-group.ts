/**
 * The files of a development group, which `copyset dev --sites` runs on one machine. Each site has an ordinary data
 * directory with one additional file, `addresses.json`. With it, `copyset dev --dir DIR` can start that site alone on
 * the ports that it had. The file is first written when the site is connected, so a site without it is new.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fromUtf8, utf8 } from '../../base/bytes.ts';
import { type Address, address, readValue } from '../../base/config/value.ts';
import { CopysetError } from '../../base/errors.ts';
import { countDevNodes, countDevSites, devSiteDirectory, devSiteNames } from '../../contracts/admin/dev-site.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import { readWholeFile, replaceFile } from '../disk/whole-file.ts';
import { makeDirectory } from './directory/make-directory.ts';
import { refuseOtherFormat } from './directory/open-directory.ts';

const fileName = 'addresses.json';

export const listenerNames = ['listen', 'adminListen', 'metricsListen'] as const;
export type Addresses = Readonly<Record<(typeof listenerNames)[number], Address>>;

/** Locks the group's directory until `stack` is disposed, and creates the directories of its sites. */
export async function openDevGroup(stack: AsyncDisposableStack, directory: string, siteCount: number): Promise<void> {
  refuseOtherContent(directory, siteCount);
  for (const name of devSiteNames) await refuseOtherFormat(devSiteDirectory(directory, name));
  await makeDirectory(directory);
  const lock = await openOsDisk(directory).lock('lock');
  stack.defer(() => lock.release());
  for (const name of devSiteNames.slice(0, siteCount)) await makeDirectory(devSiteDirectory(directory, name));
}

function refuseOtherContent(directory: string, siteCount: number): void {
  const existing = countDevSites(directory);
  if (existing > siteCount) {
    const advice = `Leave out --sites to start all ${existing}, or choose another --dir`;
    throw new CopysetError('request.invalid', `${directory} has ${existing} sites. ${advice}`);
  }
  if (countDevNodes(directory) > 0 || ['store.json', 'volumes'].some((name) => existsSync(join(directory, name)))) {
    throw new CopysetError(
      'request.invalid',
      `${directory} has a store already. To try several sites, choose another directory, such as --dir copyset-sites`,
    );
  }
}

export async function saveAddresses(directory: string, addresses: Addresses): Promise<void> {
  const texts = Object.fromEntries(listenerNames.map((name) => [name, address.print(addresses[name])]));
  await replaceFile(openOsDisk(directory), fileName, utf8(`${JSON.stringify(texts, null, 2)}\n`));
}

/** Returns undefined unless the directory belongs to a connected site of a development group. */
export async function readAddresses(directory: string): Promise<Addresses | undefined> {
  const path = join(directory, fileName);
  const bytes = existsSync(path) ? await readWholeFile(openOsDisk(directory), fileName) : undefined;
  if (bytes === undefined) return undefined;
  const text = fromUtf8(bytes) ?? '';
  const read = (name: string) =>
    // Harmless pattern: Its input is a small file that this program has written.
    readValue(address, new RegExp(`"${name}":\\s*"([^"]*)"`).exec(text)?.[1] ?? '', `${name} in ${path}`);
  return { listen: read('listen'), adminListen: read('adminListen'), metricsListen: read('metricsListen') };
}
