/** Says where a load balancer reaches this server. The server publishes that in the admin API. */
import { hostname } from 'node:os';
import { address } from '../../base/config/value.ts';
import type { Backend } from '../../contracts/admin/site-status.ts';
import { defaultBalancerWeight } from '../../contracts/options/values.ts';

export type BackendSettings = {
  /** The host at which load balancers reach the server. It replaces a wildcard in its addresses. */
  readonly balancerHost?: string | undefined;
  /** The server's share of the requests, relative to the other nodes. */
  readonly balancerWeight?: number | undefined;
};

type Listeners = {
  /** The URLs at which the S3 API and the health checks listen. */
  readonly endpoint: string;
  readonly metrics: string;
  /** The host and port at which other nodes call this one. */
  readonly nodeAddress: string | undefined;
};

/**
 * A wildcard is replaced with the address that the other nodes use, and not with the host name, because that address
 * is known to work and needs no DNS.
 */
export function backendOf(settings: BackendSettings, { endpoint, metrics, nodeAddress = '' }: Listeners): Backend {
  const host = settings.balancerHost ?? address.read(nodeAddress)?.host ?? hostname();
  const inUrl = host.includes(':') ? `[${host}]` : host;
  const reachable = (url: string) => url.replace(/\/\/(0\.0\.0\.0|\[::\]):/, `//${inUrl}:`);
  const weight = settings.balancerWeight ?? defaultBalancerWeight;
  return { endpoint: reachable(endpoint), metrics: reachable(metrics), weight };
}
