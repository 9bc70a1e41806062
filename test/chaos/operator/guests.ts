/**
 * Machines that exist only during one case. They join a site or a group and leave again, or they are stores of their
 * own, which may lose data without needing an excuse.
 */
import { open, readFile, writeFile } from 'node:fs/promises';
import { configFile, type Host, partition } from '../backends/backend.ts';
import { installEtcd } from '../deployment/databases.ts';
import { addDisk } from '../deployment/deployment.ts';
import { type Desk, required, uniqueName } from './desk.ts';
import { readFolder } from './fixtures.ts';

type Outline = { readonly disks?: number; readonly site?: string; readonly options?: object };

/** Returns a machine that is killed when the case ends. */
export async function newMachine(desk: Desk): Promise<Host> {
  const { deployment, timeline } = desk.world;
  const host = await deployment.addUnlistedHost(uniqueName('guest'));
  desk.afterwards(async () => {
    if (!deployment.hosts.includes(host)) await host.kill();
    if (host.exits.some(({ code }) => code === 1)) timeline.report('crash', `A server on ${host.name} has crashed.`);
  });
  return host;
}

/** Returns a machine with an etcd of one member, and its URL. */
export async function newEtcd(desk: Desk) {
  const host = await newMachine(desk);
  const url = installEtcd([host]);
  host.boot();
  await desk.until('the new etcd', () => host.saveEtcd(desk.newPath()));
  return { host, url };
}

/** Installs a server, but does not start it. By default it is a store of its own, with one disk. */
export async function installGuest(desk: Desk, { disks = 1, site, options }: Outline = {}): Promise<Desk> {
  const { deployment } = desk.world;
  const host = await newMachine(desk);
  if (site !== undefined) await deployment.locate(host, site);
  const volumes: string[] = [];
  while (volumes.length < disks) volumes.push(await addDisk(host));
  const defaults = {
    volumes,
    replicas: Math.min(3, disks),
    'master-key-file': deployment.shared('master.key'),
    'collect-period': '2s',
    'keep-deleted': '0ms',
  };
  return desk.at(await deployment.installNode(host, site ?? host.name, { ...defaults, ...options }));
}

export async function startGuest(desk: Desk, outline?: Outline): Promise<Desk> {
  const guest = await installGuest(desk, outline);
  await guest.start();
  return guest;
}

/** The server uses the new options from its next start. */
export async function changeOptions({ node: { host } }: Desk, changes: object): Promise<void> {
  const path = host.outerPath(configFile);
  await writeFile(path, JSON.stringify({ ...JSON.parse(await readFile(path, 'utf8')), ...changes }));
}

/** Cuts the desk's machine off from all others. Returns the function that ends this. */
export async function cutOff(desk: Desk): Promise<() => Promise<void>> {
  const { network, hosts } = desk.world.deployment;
  const { host } = desk.node;
  await partition(
    network,
    [host],
    hosts.filter((each) => each !== host),
  );
  desk.disturb(`${host.name} is cut off.`);
  const reconnect = async () => {
    await network.heal();
    desk.disturb(`${host.name} can be reached.`);
  };
  desk.afterwards(reconnect);
  return reconnect;
}

export async function flipByte(path: string, position: number): Promise<void> {
  await using file = await open(path, 'r+');
  const { buffer } = await file.read(Buffer.alloc(1), 0, 1, position);
  await file.write(Buffer.of(buffer.readUInt8() ^ 0xff), 0, 1, position);
  await file.sync();
}

/** Searches the segments of a disk for the beginning of an unencrypted object. */
export async function findOnDisk(host: Host, disk: string, content: Buffer) {
  const folder = host.outerPath(disk, 'copyset', 'segments');
  return Object.entries(await readFolder(folder))
    .map(([name, bytes]) => ({ path: `${folder}/${name}`, position: bytes.indexOf(content.subarray(0, 64)) }))
    .find(({ position }) => position >= 0);
}

export async function damageCopy({ node: { host } }: Desk, disk: string, content: Buffer): Promise<void> {
  const { path, position } = required(await findOnDisk(host, disk, content), `a copy on ${disk}`);
  await flipByte(path, position + 10);
}
