/**
 * The public keys of one OpenID provider. Source: "OpenID Connect Discovery 1.0", section 4.
 *
 * The remote key set of `jose` is not used, because it asks a failing provider again for every token, and forgets the
 * keys during an outage.
 */
import { createLocalJWKSet, type JSONWebKeySet, type JWTVerifyGetKey } from 'jose';
import type { Clock } from '../../base/clock.ts';
import { describeFailure, type ProviderFetch, providerFetch, unusable } from './provider-fetch.ts';

/** A key that the provider has withdrawn is accepted for this long. */
const freshMs = 5 * 60_000;
/** While the provider cannot be reached, its last keys are used for this long. */
const outageMs = 6 * 3_600_000;
/** Anybody can send a token with an unknown key, so the provider is asked at most this often. */
const pauseMs = 1_000;

export class IssuerKeys {
  readonly #issuer: string;
  readonly #fetch: ProviderFetch;
  readonly #clock: Clock;
  #known: { readonly keys: JWTVerifyGetKey; readonly atMs: number } | undefined;
  #attempt: Promise<Error | undefined> | undefined;
  #nextAttemptMs = 0;

  constructor(issuer: string, ca: string | undefined, clock: Clock) {
    this.#issuer = issuer;
    this.#fetch = providerFetch(ca, clock);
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
    this.#attempt = this.#download()
      .then(
        () => undefined,
        (error: Error) => error,
      )
      .finally(() => {
        this.#nextAttemptMs = this.#clock.monotonicMs() + pauseMs;
      });
    return this.#attempt;
  }

  async #download(): Promise<void> {
    const configuration = await this.#json(`${this.#issuer.replace(/\/$/, '')}/.well-known/openid-configuration`);
    const { issuer, jwks_uri: url } = configuration as Readonly<Record<string, unknown>>;
    if (issuer !== this.#issuer) throw unusable('its configuration names another issuer');
    const keys = createLocalJWKSet((await this.#json(String(url))) as JSONWebKeySet);
    this.#known = { keys, atMs: this.#clock.monotonicMs() };
  }

  async #json(url: string): Promise<unknown> {
    const response = await this.#fetch(url, { headers: { accept: 'application/json, application/jwk-set+json' } });
    if (response.status !== 200) throw unusable(`${url} has answered with status ${response.status}`);
    // The parser's message would quote the answer to the sender of the token.
    return response.json().catch(() => Promise.reject(unusable(`${url} has not answered with JSON`)));
  }

  #unreachable(cause: Error | undefined): never {
    const message = `The keys of ${this.#issuer} cannot be fetched: ${describeFailure(cause)}`;
    throw unusable(message, cause);
  }
}
