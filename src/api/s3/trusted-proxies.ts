/**
 * Finds the client behind reverse proxies. Each proxy appends the address of its peer to X-Forwarded-For, after
 * whatever the client sent. The list is therefore read backwards, up to the first address that is not a trusted proxy.
 */
import { isIP, type Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { assert } from '../../base/assert.ts';
import { ipRange, plainAddress } from '../../base/net/ip-range.ts';
import type { HeaderFields } from './request.ts';

/** The sender of a request, and whether it used TLS. `tlsVersion`, such as `1.3`, is unknown behind a proxy. */
export type Client = {
  readonly address: string;
  /**
   * Set if `address` may only have passed the request on. Nobody vouches for these addresses, so they can only take
   * rights away: an `Allow` must hold for all addresses, and a `Deny` for any.
   */
  readonly otherAddresses?: readonly string[] | undefined;
  readonly isSecure: boolean;
  readonly tlsVersion?: string | undefined;
};

/** A request with one of these headers has passed a proxy. */
export const proxyHeaders = [
  'via',
  'forwarded',
  'x-forwarded-for',
  'x-forwarded-proto',
  'x-forwarded-host',
  'x-real-ip',
];

/** Each address costs a policy as much as the first one. */
export const maxOtherAddresses = 8;

/** Describes the other end of a connection. The address is `unknown` if the socket is already closed. */
export function peerOf(socket: Socket): Client {
  const tlsVersion = tlsVersionOf(socket);
  return { address: plainAddress(socket.remoteAddress ?? 'unknown'), isSecure: 'encrypted' in socket, tlsVersion };
}

export function tlsVersionOf(socket: Socket): string | undefined {
  return 'encrypted' in socket ? (socket as TLSSocket).getProtocol()?.replace('TLSv', '') : undefined;
}

export class TrustedProxies {
  readonly #ranges: readonly ((address: string) => boolean)[];

  /** `ranges` lists the trusted proxies, as IP addresses or as ranges such as `10.0.0.0/8`. */
  constructor(ranges: readonly string[]) {
    this.#ranges = ranges.map((text) => {
      const range = ipRange(text);
      assert(range !== undefined, 'the configuration has checked the ranges of trusted proxies');
      return range;
    });
  }

  /**
   * Returns the client of a request. `peer` is the other end of the connection. The client's address is `unknown` if a
   * proxy reports something that is not an IP address.
   */
  clientOf(peer: Client, headers: HeaderFields): Client {
    if (!headers.hasAny(proxyHeaders)) return peer;
    const hops = listOf(headers, 'x-forwarded-for');
    const scheme = listOf(headers, 'x-forwarded-proto').at(-1);
    const isHttps = scheme?.toLowerCase() === 'https';
    if (!this.#isTrusted(plainAddress(peer.address))) {
      // A proxy writes the last entry of either header, so the client must not push those out. An edge adds one more.
      const claimed = [...hops, ...listOf(headers, 'x-real-ip').slice(-1)].slice(2 - maxOtherAddresses).map(addressOf);
      const isSecure = peer.isSecure && (scheme === undefined || isHttps);
      return { ...peer, otherAddresses: [anywhere(peer), ...claimed], isSecure };
    }
    const hop = hops.findLast((each) => !this.#isTrusted(addressOf(each))) ?? hops[0];
    // TLS between the proxy and this server says nothing about the connection of the client.
    if (hop !== undefined) return { address: addressOf(hop), isSecure: isHttps };
    return { address: peer.address, otherAddresses: [anywhere(peer)], isSecure: isHttps };
  }

  #isTrusted(address: string): boolean {
    return this.#ranges.some((contains) => contains(address));
  }
}

/** The unspecified address stands for a client that nobody vouches for. It is in `0.0.0.0/0`, but in no network. */
function anywhere({ address }: Client): string {
  return isIP(plainAddress(address)) === 6 ? '::' : '0.0.0.0';
}

function listOf(headers: HeaderFields, name: string): readonly string[] {
  return headers.all(name).flatMap((line) => line.split(',').map((item) => item.trim()));
}

/**
 * Extracts the IP address from an X-Forwarded-For entry. Some load balancers append the port, as in `192.0.2.1:4711` or
 * `[2001:db8::1]:4711`.
 */
function addressOf(hop: string): string {
  const address = hop.replace(/^\[(.*)\](?::\d+)?$|^([\d.]+):\d+$/, '$1$2');
  return plainAddress(validAddress(address));
}

/** Checks an address that another machine reports. The zone of an IPv6 address could have any length. */
export function validAddress(text: string): string {
  return text.length > 64 || isIP(text) === 0 ? 'unknown' : text;
}
