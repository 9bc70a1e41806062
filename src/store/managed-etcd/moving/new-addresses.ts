/**
 * The file `new-addresses` has the node ports that `node reconnect` was given. The node contacts them, but trusts
 * only peers that have the site key. If the node's own address is among them, the node has moved and is not a
 * clone. The file is deleted once the node has found its catalog.
 */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { fromUtf8 } from '../../../base/bytes.ts';
import { address } from '../../../base/config/value.ts';
import { CopysetError } from '../../../base/errors.ts';
import { resolveHost } from '../../../base/net/own-address.ts';
import { readWholeFile } from '../../disk/disk.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { replacePrivateFile } from '../../startup/secret-files.ts';
import { readSiteFile } from '../../startup/site/site-file.ts';
import { parseAddress } from '../addresses.ts';
import { refuseFormerNode } from '../former-node.ts';

const fileName = 'new-addresses';

/** A host without a port stands for each node port that the site has used. Returns the addresses with their ports. */
export async function saveNewAddresses(directory: string, given: readonly string[]): Promise<string[]> {
  await refuseFormerNode(directory, 'Restart the nodes; they find each other through that database');
  const { record } = await readSiteFile(directory);
  const ports = [...new Set(record.nodes.map((node) => parseAddress(node.address).port))];
  const withPorts = (text: string) => {
    if (address.read(text) !== undefined) return text;
    if (address.read(`${text}:1`) !== undefined) return ports.map((port) => `${text}:${port}`);
    throw new CopysetError('request.invalid', `"${text}" is not an address. Write HOST, HOST:PORT or [IPV6]:PORT`);
  };
  const addresses = [...new Set(given.flatMap(withPorts))];
  await replacePrivateFile(directory, fileName, `${addresses.join('\n')}\n`);
  return addresses;
}

export async function readNewAddresses(directory: string): Promise<string[]> {
  const bytes = await readWholeFile(openOsDisk(directory), fileName);
  const lines = (bytes && fromUtf8(bytes)?.split('\n')) ?? [];
  return lines.filter((line) => address.read(line) !== undefined);
}

/** Whether one of the addresses has the same host as `own`, under any name. */
export async function namesHostOf(addresses: readonly string[], own: string): Promise<boolean> {
  const namesOf = async (each: string) => {
    const { host } = parseAddress(each);
    return [host, ...(await resolveHost(host))];
  };
  const [ownNames = [], ...named] = await Promise.all([own, ...addresses].map(namesOf));
  return named.flat().some((name) => ownNames.includes(name));
}

export async function forgetNewAddresses(directory: string): Promise<void> {
  await rm(join(directory, fileName), { force: true });
}
