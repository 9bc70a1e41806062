/** The releases of etcd that Copyset works with. */
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { EndpointOptions } from './endpoint.ts';
import { readMetrics } from './metrics.ts';

export const supportedEtcd = 'etcd 3.6.9 or later';

/** A member that hangs delays the start by this time. */
const versionTimeoutMs = 2_000;

/** `version` has the form `3.7.4`. */
export function parseVersion(version: string): { readonly minor: number; readonly patch: number } {
  const [, minor = 0, patch = 0] = version.split('.').map(Number);
  return { minor, patch };
}

/** Earlier releases are at the end of their life, or have https://github.com/etcd-io/etcd/issues/20418. */
export function isSupported(version: string): boolean {
  const { minor, patch } = parseVersion(version);
  return minor > 6 || (minor === 6 && patch >= 9);
}

type Members = Pick<EndpointOptions, 'tls'> & { readonly endpoints: readonly string[] };

/** Rejects with `precondition_failed` if a member reports a release that is too old. A silent member passes. */
export async function refuseOldMembers({ endpoints, tls }: Members): Promise<void> {
  const check = async (endpoint: string) => {
    const metrics = await readMetrics(endpoint, { tls, clock: systemClock, callTimeoutMs: versionTimeoutMs }, {});
    const version = /^etcd_server_version\{server_version="([\d.]+)/m.exec(metrics)?.[1];
    if (version === undefined || isSupported(version)) return;
    throw new CopysetError(
      'precondition_failed',
      `etcd ${version} at ${endpoint} is too old. Upgrade all members to ${supportedEtcd}, one minor version at a ` +
        'time; see https://etcd.io/docs/latest/upgrades/',
    );
  };
  await Promise.all(endpoints.map(check));
}
