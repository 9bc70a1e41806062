/**
 * The console's side of OpenID Connect: the authorization code flow with PKCE (RFC 7636), a state and a nonce. Source:
 * "OpenID Connect Core 1.0", section 3.1.
 */
import * as client from 'openid-client';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { JwtClaims } from './jwt-claims.ts';
import { describeFailure, type ProviderFetch, providerFetch, unusable } from './provider-fetch.ts';

export type SignOnSettings = {
  readonly issuer: string;
  readonly clientId: string;
  readonly clientSecret?: string | undefined;
  readonly scopes?: readonly string[] | undefined;
  /** The certificates, in PEM, to trust instead of those of the system. */
  readonly ca?: string | undefined;
};

/** The secrets of one attempt. The browser keeps them while the person is at the provider. */
export type Attempt = {
  readonly state: string;
  readonly nonce: string;
  readonly verifier: string;
  readonly redirectUri: string;
};

/** Anybody can begin to sign in, so that step asks the provider for its configuration only this often. */
const discoveryMs = { afterSuccess: 60_000, afterFailure: 1_000 };

export class SignOn {
  readonly #settings: SignOnSettings;
  readonly #clock: Clock;
  #configuration: Promise<client.Configuration> | undefined;
  #nextDiscoveryMs = 0;

  constructor(settings: SignOnSettings, clock: Clock) {
    this.#settings = settings;
    this.#clock = clock;
  }

  /**
   * Resolves with the provider's URL to send the browser to. With `asksAgain`, the provider shows its form even to a
   * person who is signed in there. Rejects with `openid.unreachable`.
   */
  async begin(
    redirectUri: string,
    { asksAgain }: { readonly asksAgain: boolean },
  ): Promise<{ readonly url: URL; readonly attempt: Attempt }> {
    const configuration = await this.#discover();
    const [state, nonce, verifier] = [client.randomState(), client.randomNonce(), client.randomPKCECodeVerifier()];
    const { scopes_supported: offered = ['email', 'profile'] } = configuration.serverMetadata();
    const { scopes = ['email', 'profile', 'groups'].filter((scope) => offered.includes(scope)) } = this.#settings;
    const url = client.buildAuthorizationUrl(configuration, {
      state,
      nonce,
      redirect_uri: redirectUri,
      scope: [...new Set(['openid', ...scopes])].join(' '),
      code_challenge: await client.calculatePKCECodeChallenge(verifier),
      code_challenge_method: 'S256',
      ...(asksAgain && { prompt: 'login' }),
    });
    return { url, attempt: { state, nonce, verifier, redirectUri } };
  }

  /**
   * Resolves with the person's verified claims. `query` is what the provider has sent the browser back with. Rejects
   * with `access.denied` or `openid.unreachable`.
   */
  async finish({ state, nonce, verifier, redirectUri }: Attempt, query: string): Promise<JwtClaims> {
    // The library keeps the provider's keys with the configuration, and would refuse a new key for up to a minute.
    const configuration = await discover(this.#settings, this.#clock);
    try {
      const checks = { expectedState: state, expectedNonce: nonce, pkceCodeVerifier: verifier, idTokenExpected: true };
      const tokens = await client.authorizationCodeGrant(configuration, new URL(redirectUri + query), checks);
      const claims = tokens.claims() as JwtClaims;
      if (configuration.serverMetadata().userinfo_endpoint === undefined) return claims;
      // Many providers leave the groups and the e-mail address out of the ID token.
      return { ...(await client.fetchUserInfo(configuration, tokens.access_token, claims.sub)), ...claims };
    } catch (cause) {
      throw findUnreachable(cause) ?? new CopysetError('access.denied', reasonOf(cause), { cause });
    }
  }

  #discover(): Promise<client.Configuration> {
    if (this.#configuration !== undefined && this.#clock.monotonicMs() < this.#nextDiscoveryMs)
      return this.#configuration;
    const keepFor = (ms: number) => {
      this.#nextDiscoveryMs = this.#clock.monotonicMs() + ms;
    };
    keepFor(discoveryMs.afterSuccess);
    this.#configuration = discover(this.#settings, this.#clock).catch((cause: unknown) => {
      keepFor(discoveryMs.afterFailure);
      throw cause;
    });
    return this.#configuration;
  }
}

async function discover(
  { issuer, clientId, clientSecret, ca }: SignOnSettings,
  clock: Clock,
): Promise<client.Configuration> {
  const fetch = providerFetch(ca, clock);
  const markFailures: ProviderFetch = (url, request) =>
    fetch(url, request).catch((cause: unknown) => Promise.reject(unreachable(issuer, cause)));
  // `providerFetch` requires TLS itself, but allows a provider on this machine to do without.
  const execute = [client.allowInsecureRequests, client.enableNonRepudiationChecks];
  const options = { execute, [client.customFetch]: markFailures };
  return client
    .discovery(new URL(issuer), clientId, undefined, authenticationWith(clientSecret), options)
    .catch((cause: unknown) => Promise.reject(findUnreachable(cause) ?? unreachable(issuer, cause)));
}

/** Basic authentication is the default of the standard. */
function authenticationWith(secret: string | undefined): client.ClientAuth {
  if (secret === undefined) return client.None();
  return (server, ...request) => {
    const acceptsBasic = server.token_endpoint_auth_methods_supported?.includes('client_secret_basic') ?? true;
    return (acceptsBasic ? client.ClientSecretBasic : client.ClientSecretPost)(secret)(server, ...request);
  };
}

function unreachable(issuer: string, cause: unknown): CopysetError {
  return unusable(`${issuer} cannot be used: ${describeFailure(cause)}`, cause);
}

/** The library wraps the errors of `fetch` in its own. */
function findUnreachable(error: unknown): CopysetError | undefined {
  if (error instanceof CopysetError) return error;
  return error instanceof Error ? findUnreachable(error.cause) : undefined;
}

function reasonOf(error: unknown): string {
  const { error: code, error_description: text = '' } = error as { error?: string; error_description?: string };
  return code === undefined
    ? describeFailure(error)
    : `The provider has answered ${code}. ${text}`.trim().slice(0, 500);
}
