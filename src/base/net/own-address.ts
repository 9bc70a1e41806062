/** Finds an address of this machine that the other nodes can reach, so that one configuration fits all machines. */

import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { isIPv6 } from 'node:net';
import { networkInterfaces } from 'node:os';
import { settlesWithin, systemClock } from '../clock.ts';

const wildcards: readonly string[] = ['0.0.0.0', '::'];

export function isWildcard(host: string): boolean {
  return wildcards.includes(host);
}

export type Listening = {
  /** The host at which the S3 API listens. */
  readonly s3: string;
  /** The wildcard at which the node port listens. If undefined, it will listen at the host that is found. */
  readonly wildcard: string | undefined;
};

/**
 * All nodes reach the catalog, so the address that leads there is on a network that they share. If the catalog is on
 * this machine, the host of the S3 API is used. A loopback address is used only if no port listens at a wildcard.
 */
export async function ownHost(catalogUrl: string, { s3, wildcard }: Listening): Promise<string> {
  // A port at 0.0.0.0 accepts no IPv6.
  const family = wildcard === '0.0.0.0' ? 4 : 0;
  const routes = await Promise.all(addressesInUrl(catalogUrl).map((each) => sourceAddressFor(hostOf(each), family)));
  const isExternal = (host: string) => !isWildcard(host) && !/^(127\.|::1$|localhost$)/.test(host);
  const found = [...routes, s3].find((host) => host !== undefined && isExternal(host) && !(family && isIPv6(host)));
  if (found !== undefined) return found;
  if (wildcard === undefined && !isWildcard(s3)) return s3;
  const interfaces = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
  return interfaces.find(({ family, internal }) => family === 'IPv4' && !internal)?.address ?? '127.0.0.1';
}

/** Returns each `host:port` of a URL such as `etcd://user:password@a:2379,[::1]:2379/prefix`. */
export function addressesInUrl(url: string): string[] {
  const [, addresses = ''] = /^\w+:\/\/(?:[^/]*@)?([^/?]*)/.exec(url) ?? [];
  return addresses.split(',').filter((address) => address !== '');
}

/** Connecting a UDP socket makes the kernel choose a route, but sends nothing. */
async function sourceAddressFor(host: string, family: 0 | 4): Promise<string | undefined> {
  const target = await lookup(host, { family }).catch(() => undefined);
  if (target === undefined) return undefined;
  const socket = createSocket(target.family === 6 ? 'udp6' : 'udp4');
  const { promise, resolve } = Promise.withResolvers<string | undefined>();
  socket.on('error', () => resolve(undefined));
  socket.on('connect', () => resolve(socket.address().address));
  socket.connect(9, target.address);
  return promise.finally(() => socket.close());
}

/** The IP addresses at which other machines may reach this one. */
export function machineAddresses(): string[] {
  return Object.values(networkInterfaces()).flatMap((each = []) =>
    each.flatMap(({ address, internal }) => (internal ? [] : address)),
  );
}

const lookupTimeoutMs = 1_000;
/** A lookup cannot be cancelled and occupies a thread, so each host has at most one. */
const lookups = new Map<string, Promise<string[]>>();

/** Returns the IP addresses of a host, or none if the lookup fails or takes long. */
export async function resolveHost(host: string): Promise<string[]> {
  const start = () =>
    lookup(host, { all: true })
      .then(
        (found) => found.map(({ address }) => address),
        () => [],
      )
      .finally(() => lookups.delete(host));
  const addresses = lookups.getOrInsertComputed(host, start);
  return (await settlesWithin(addresses, lookupTimeoutMs, { clock: systemClock })) ? addresses : [];
}

/** Returns the host of `host:port` or `[host]:port`. */
export function hostOf(address: string): string {
  return address.replace(/:\d+$/, '').replace(/^\[|\]$/g, '');
}
