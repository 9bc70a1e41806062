/** The interface that each kind of load balancer implements, and the helpers that their configurations share. */

import { isIPv6 } from 'node:net';
import { resolve } from 'node:path';
import type { Values } from '../../base/config/option.ts';
import type { Address } from '../../base/config/value.ts';
import { CopysetError } from '../../base/errors.ts';
import { cmd } from '../../base/shell.ts';
import type { balancerOptions } from './options.ts';
import type { Pool, PoolNode } from './pool.ts';

export const settingNames = [
  'balancerListen',
  'balancerPolicy',
  'balancerCert',
  'balancerKey',
  'nodeCertName',
  'nodeCa',
  'secondSite',
  'checkedBucket',
  'interface',
  'routerId',
] as const;

export type Settings = Values<typeof balancerOptions, (typeof settingNames)[number]>;

export type Balancer = {
  /** The systemd unit that runs it. */
  readonly service: string;
  /** How long `--watch` waits before it removes a node, so that the balancer's own health check can act first. */
  readonly keepsDeadNodesMs: number;
  /** Whether it asks the nodes for /readyz. */
  readonly checksHealth: boolean;
  /** Whether it makes its own connections to the nodes, and so verifies their certificates. */
  readonly isProxy: boolean;
  /** Throws `request.invalid` for settings that fit no pool. */
  checkSettings(settings: Settings): void;
  /** Returns the configuration. Throws `request.invalid` if the settings do not fit these nodes. */
  render(pool: Pool, settings: Settings): string;
  /** Returns the command that validates `file`. It may put further files into the temporary `folder`. */
  checkCommand(file: string, folder: string): Promise<readonly string[]>;
};

export function refuse(message: string): never {
  throw new CopysetError('request.invalid', message);
}

/** The comment at the top of a configuration. It has no date, so that equal pools give equal files. */
export function heading(name: string, { notes }: Pool, advice: string): string {
  const lines = [`Written by ${cmd`copyset balancer ${name}`}.`, ...advice.split('\n'), ...notes];
  return lines.map((line) => `# ${line}\n`).join('');
}

/** Joins lines of a configuration, and leaves out those that do not apply. */
export function indented(spaces: number, lines: readonly (string | false | undefined)[]): string {
  return lines.flatMap((line) => (line ? ' '.repeat(spaces) + line : [])).join('\n');
}

export function weightOf({ weight }: PoolNode, { balancerPolicy }: Settings): number {
  return balancerPolicy === 'round-robin' ? 1 : weight;
}

/** An absolute path in quotes, as nginx and HAProxy read it. */
export function quoted(path: string): string {
  const absolute = resolve(path);
  return /["$\\\p{Cc}]/u.test(absolute)
    ? refuse(`a load balancer cannot read the path ${JSON.stringify(absolute)}; use one without ", $ and \\`)
    : `"${absolute}"`;
}

/** The address at which nginx or HAProxy accepts clients. */
export function proxyAddress({ balancerListen, balancerCert }: Settings): Address {
  return balancerListen ?? { host: '0.0.0.0', port: balancerCert === undefined ? 8080 : 443 };
}

/** The checks that nginx and HAProxy share. */
export function checkProxySettings(settings: Settings): void {
  if (settings.balancerKey !== undefined && settings.balancerCert === undefined)
    refuse('--tls-key also needs --tls-cert');
  if (settings.interface !== undefined || settings.routerId !== undefined)
    refuse('--interface and --router-id are only for `copyset balancer lvs`');
  const { host } = proxyAddress(settings);
  if (!isIPv6(host) && !/^[\w.*-]+$/.test(host)) refuse(`--listen needs an address or a host name, not ${host}`);
}

/** The check of the load balancers that serve only one site. */
export function refuseSecondSite({ secondSite, checkedBucket }: Settings): void {
  if (secondSite.length > 0 || checkedBucket !== undefined)
    refuse('--second-site and --bucket are only for `copyset balancer haproxy`');
}

/** Returns how a proxy verifies nodes that use TLS, or undefined if they use plain HTTP. */
export function nodeTls(pool: Pool, settings: Settings): { readonly name: string; readonly ca: string } | undefined {
  if (!pool.usesTls) return undefined;
  const name =
    settings.nodeCertName ??
    refuse(
      'the nodes use TLS: give --node-cert-name with a name that all their certificates contain. With `tls: site`, ' +
        'that is localhost, and --node-ca is a copy of tls/authority.pem from a data directory',
    );
  return { name, ca: quoted(settings.nodeCa) };
}

export const trustedProxiesAdvice =
  'Put the address of this machine into `trusted-proxies` on every node, so that policies see its clients.';
