/** Host names and routes. The name of each machine resolves to its address, and no other name exists. */
import dgram from 'node:dgram';
import dns, { type LookupAddress, type LookupOptions } from 'node:dns';
import { EventEmitter } from 'node:events';
import { isIP } from 'node:net';
import { type Callback, callBack } from '../callback.ts';
import { findMachine } from '../machine.ts';
import { after, current } from '../scheduler.ts';
import { systemError } from './internals.ts';

export function isWildcard(address: string): boolean {
  return address === '0.0.0.0' || address === '::';
}

export function isLoopback(address: string): boolean {
  return address.startsWith('127.') || address === '::1';
}

/** The address from which the current machine sends to this one. */
export function sourceFor(address: string): string {
  if (address === '::1') return address;
  return isLoopback(address) ? '127.0.0.1' : current().machine.address;
}

export function resolveName(name: string): string | undefined {
  if (isIP(name) !== 0) return name;
  return name === 'localhost' ? '127.0.0.1' : findMachine(name)?.address;
}

/** This takes no time, because the program keeps running lookups in a variable that all simulated processes share. */
async function lookup(name: string, options?: LookupOptions): Promise<LookupAddress | LookupAddress[]> {
  const address = resolveName(name);
  if (address === undefined) throw systemError('getaddrinfo', 'ENOTFOUND', name);
  const found = { address, family: isIP(address) };
  return options?.all ? [found] : found;
}

function lookupWithCallback(name: string, ...rest: unknown[]): void {
  callBack(rest.pop() as Callback, async () => {
    const found = await lookup(name, rest[0] as LookupOptions | undefined);
    return Array.isArray(found) ? [found] : [found.address, found.family];
  });
}

/** The program uses UDP only to learn its own address, so this socket cannot send. */
class RouteSocket extends EventEmitter {
  #source = '0.0.0.0';

  connect(_port: number, address: string): void {
    this.#source = sourceFor(address);
    after(0, () => this.emit('connect'));
  }

  address(): { address: string } {
    return { address: this.#source };
  }

  close(): void {
    after(0, () => this.emit('close'));
  }
}

export function installNames(): void {
  Object.assign(dns, { lookup: lookupWithCallback });
  Object.assign(dns.promises, { lookup });
  Object.assign(dgram, { createSocket: () => new RouteSocket() });
}
