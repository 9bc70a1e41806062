/** Reads etcd's flags, which must have the form `--name=value`. */
import { hash } from 'node:crypto';

type Peer = { readonly id: number; readonly name: string; readonly url: string };

export type Settings = {
  readonly clusterId: number;
  readonly self: Peer;
  /** All members, including this one. */
  readonly peers: readonly Peer[];
  readonly clientUrl: string;
  readonly quotaBytes: number;
  readonly maxOperations: number;
  readonly maxRequestBytes: number;
};

export function flagIn(flags: readonly string[], name: string, fallback?: number | string): string {
  const value = flags.findLast((flag) => flag.startsWith(`--${name}=`))?.slice(name.length + 3) ?? fallback;
  if (value === undefined) throw new Error(`The model of etcd needs the flag --${name}.`);
  return String(value);
}

/** As in etcd, the ids follow from the addresses, so a restored member can have the same ones as before. */
export function settingsOf(flags: readonly string[]): Settings {
  const token = flagIn(flags, 'initial-cluster-token', '');
  const idOf = (text: string) => hash('sha1', text + token, 'buffer').readUIntBE(0, 6);
  const peers = flagIn(flags, 'initial-cluster')
    .split(',')
    .map((pair) => pair.split('='))
    .map(([name = '', url = '']) => ({ id: idOf(url), name, url }))
    .toSorted((left, right) => left.id - right.id);
  const self = peers.find(({ name }) => name === flagIn(flags, 'name'));
  if (self === undefined) throw new Error('The flag --initial-cluster must contain the name of the member.');
  return {
    clusterId: idOf(peers.map(({ id }) => id).join()),
    self,
    peers,
    clientUrl: flagIn(flags, 'advertise-client-urls'),
    quotaBytes: Number(flagIn(flags, 'quota-backend-bytes', 2 ** 31)),
    maxOperations: Number(flagIn(flags, 'max-txn-ops', 128)),
    maxRequestBytes: Number(flagIn(flags, 'max-request-bytes', 1.5 * 2 ** 20)),
  };
}
