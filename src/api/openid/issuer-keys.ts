/**
 * The public keys of one OpenID provider. Source: "OpenID Connect Discovery 1.0", section 4.
 *
 * The remote key set of `jose` is not used, because it asks a failing provider again for every token, and forgets the
 * keys during an outage.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createLocalJWKSet, type JSONWebKeySet, type JWTVerifyGetKey } from 'jose';
import type { Clock } from '../../base/clock.ts';
import { readAuthorities } from '../../base/net/authorities-file.ts';
import type { OwnCluster } from './known-issuers.ts';
import { describeFailure, type ProviderFetch, providerFetch, unusable } from './provider-fetch.ts';

/** A key that the provider has withdrawn is accepted for this long. */
const freshMs = 5 * 60_000;
/** While the provider cannot be reached, its last keys are used for this long. */
const outageMs = 6 * 3_600_000;
/** Anybody can send a token with an unknown key, so the provider is asked at most this often. */
const pauseMs = 1_000;

type Download = () => Promise<unknown>;

/** Fetches the keys from the address that the issuer's configuration names. */
export function discoveredKeys(issuer: string, ca: string | undefined, clock: Clock): IssuerKeys {
  return new IssuerKeys(issuer, clock, () => discover(issuer, providerFetch(ca, clock)));
}

async function discover(issuer: string, fetch: ProviderFetch): Promise<unknown> {
  const configuration = await fetchJson(fetch, `${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`);
  const { issuer: named, jwks_uri: url } = configuration as Readonly<Record<string, unknown>>;
  if (named !== issuer) throw unusable('its configuration names another issuer');
  return fetchJson(fetch, String(url));
}

/**
 * By default, Kubernetes shows its keys only to service accounts. The server's token goes to the API server alone,
 * never to an address that a role or a response names.
 *
 * A role reaches other clusters through groups of sites and backups, and its issuer may be theirs too. So it means
 * this cluster only if `ca`, its authority, has signed the certificate of the API server.
 */
export function clusterKeys({ issuer, apiUrl, accessDirectory }: OwnCluster, ca: string, clock: Clock): IssuerKeys {
  return new IssuerKeys(issuer, clock, async () => {
    const shared = sharedCertificates(await readAuthorities(join(accessDirectory, 'ca.crt')), ca);
    if (shared === '') return discover(issuer, providerFetch(ca, clock));
    const fetch = providerFetch(shared, clock);
    const token = await readFile(join(accessDirectory, 'token'), 'utf8');
    return fetchJson(fetch, `${apiUrl}/openid/v1/jwks`, { authorization: `Bearer ${token.trim()}` });
  });
}

function sharedCertificates(left: string, right: string): string {
  const compact = (pem: string) => pem.replaceAll(/\s/g, '');
  const certificates = left.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  return certificates.filter((each) => compact(right).includes(compact(each))).join('\n');
}

async function fetchJson(fetch: ProviderFetch, url: string, headers: Record<string, string> = {}): Promise<unknown> {
  const response = await fetch(url, { headers: { accept: 'application/json, application/jwk-set+json', ...headers } });
  if (response.status !== 200) throw unusable(`${url} has answered with status ${response.status}`);
  // The parser's message would quote the answer to the sender of the token.
  return response.json().catch(() => Promise.reject(unusable(`${url} has not answered with JSON`)));
}

export class IssuerKeys {
  readonly #issuer: string;
  readonly #download: Download;
  readonly #clock: Clock;
  #known: { readonly keys: JWTVerifyGetKey; readonly atMs: number } | undefined;
  #attempt: Promise<Error | undefined> | undefined;
  #nextAttemptMs = 0;

  constructor(issuer: string, clock: Clock, download: Download) {
    this.#issuer = issuer;
    this.#download = download;
    this.#clock = clock;
  }

  /** Resolves with recent keys, or with older ones during an outage. */
  async current(): Promise<JWTVerifyGetKey> {
    const failure = this.#youngerThan(freshMs) ? undefined : await this.#refresh();
    return this.#youngerThan(outageMs) ?? this.#unreachable(failure);
  }

  /** Fetches the keys again, because the provider may have begun to sign with a new one. */
  async latest(): Promise<JWTVerifyGetKey> {
    const failure = await this.#refresh();
    return failure === undefined && this.#known !== undefined ? this.#known.keys : this.#unreachable(failure);
  }

  #youngerThan(ageMs: number): JWTVerifyGetKey | undefined {
    return this.#known && this.#clock.monotonicMs() - this.#known.atMs < ageMs ? this.#known.keys : undefined;
  }

  /** Resolves with the failure of the latest attempt, if it has failed. Concurrent callers share one attempt. */
  #refresh(): Promise<Error | undefined> {
    if (this.#attempt !== undefined && this.#clock.monotonicMs() < this.#nextAttemptMs) return this.#attempt;
    this.#nextAttemptMs = Number.POSITIVE_INFINITY;
    this.#attempt = this.#replaceKeys()
      .then(
        () => undefined,
        (error: Error) => error,
      )
      .finally(() => {
        this.#nextAttemptMs = this.#clock.monotonicMs() + pauseMs;
      });
    return this.#attempt;
  }

  async #replaceKeys(): Promise<void> {
    const keys = createLocalJWKSet((await this.#download()) as JSONWebKeySet);
    this.#known = { keys, atMs: this.#clock.monotonicMs() };
  }

  #unreachable(cause: Error | undefined): never {
    const message = `The keys of ${this.#issuer} cannot be fetched: ${describeFailure(cause)}`;
    throw unusable(message, cause);
  }
}
