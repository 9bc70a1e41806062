/** Ranges of IP addresses, such as `10.0.0.0/8`, `2001:db8::/32` or a single address. */
import { BlockList, isIP, SocketAddress } from 'node:net';

/**
 * Returns a function that tests whether an address is in the range, or undefined if `text` is not a valid range.
 * Addresses must be normalized with `plainAddress` first.
 */
export function ipRange(text: string): ((address: string) => boolean) | undefined {
  const [address = '', prefix, ...others] = text.split('/');
  const family = isIP(address);
  const bits = family === 4 ? 32 : 128;
  const length = prefix === undefined ? bits : /^\d{1,3}$/.test(prefix) ? Number(prefix) : Number.NaN;
  if (family === 0 || others.length > 0 || !(length <= bits)) return undefined;
  const type = family === 4 ? 'ipv4' : 'ipv6';
  const range = new BlockList();
  range.addSubnet(address, length, type);
  // The family is compared first, because BlockList considers every IPv4 address to be in ::/0.
  return (given) => isIP(given) === family && range.check(given, type);
}

export function isIpAddress(text: string): boolean {
  return isIP(text) !== 0;
}

/** Normalizes an IP address. An IPv4-mapped IPv6 address becomes IPv4. Text that is not an address is unchanged. */
export function plainAddress(text: string): string {
  if (!text.includes(':') || isIP(text) === 0) return text;
  const { address } = new SocketAddress({ address: text.replace(/%.*/, ''), family: 'ipv6' });
  return address.replace(/^::ffff:(?=\d+\.)/, '');
}

/** Returns the first 64 bits of an IPv6 address, and any other address as `plainAddress` does. */
export function networkOf(text: string): string {
  const address = plainAddress(text);
  if (isIP(address) !== 6) return address;
  const [before = [], after = []] = address.split('::').map((part) => (part === '' ? [] : part.split(':')));
  const zeros = Array.from({ length: 8 - before.length - after.length }, () => '0');
  return `${[...before, ...zeros, ...after].slice(0, 4).join(':')}::/64`;
}
