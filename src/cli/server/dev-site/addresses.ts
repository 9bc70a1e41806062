/**
 * Each site of a development group has an ordinary data directory with one additional file, `addresses.json`. With it,
 * `copyset dev --dir DIR` can start that site alone on the ports that it had. The file is first written when the site
 * is connected, so a site without it is new.
 */

import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Address } from '../../../base/config/value.ts';
import { address, readValue } from '../../../base/config/value.ts';
import { replacePrivateFile } from '../../../store/startup/secret-files.ts';

const fileName = 'addresses.json';

export const listenerNames = ['listen', 'adminListen', 'metricsListen'] as const;

export type Addresses = Readonly<Record<(typeof listenerNames)[number], Address>>;

export async function saveAddresses(directory: string, addresses: Addresses): Promise<void> {
  const texts = Object.fromEntries(listenerNames.map((name) => [name, address.print(addresses[name])]));
  await replacePrivateFile(directory, fileName, `${JSON.stringify(texts, null, 2)}\n`);
}

/** Returns undefined unless the directory belongs to a connected site of a development group. */
export async function readAddresses(directory: string): Promise<Addresses | undefined> {
  const path = join(directory, fileName);
  if (!existsSync(path)) return undefined;
  const text = await readFile(path, 'utf8');
  const read = (name: string) =>
    // Harmless pattern: Its input is a small file that this program has written.
    readValue(address, new RegExp(`"${name}":\\s*"([^"]*)"`).exec(text)?.[1] ?? '', `${name} in ${path}`);
  return { listen: read('listen'), adminListen: read('adminListen'), metricsListen: read('metricsListen') };
}
