/** Verifies the JSON Web Tokens with which people and pods assume roles. Sources: RFC 7519 and RFC 8725. */
import { createLocalJWKSet, decodeJwt, decodeProtectedHeader, errors, type JWTVerifyGetKey, jwtVerify } from 'jose';
import type { Clock } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { RoleTrust } from '../../contracts/admin/role-service.ts';
import { clusterKeys, discoveredKeys, type IssuerKeys } from './issuer-keys.ts';
import type { JwtClaims } from './jwt-claims.ts';
import type { KnownIssuers } from './known-issuers.ts';

/** Only signatures with a private key count. With `none` or HMAC, anybody could make a token from the public key. */
const algorithms = ['RS', 'PS', 'ES']
  .flatMap((family) => [256, 384, 512].map((bits) => family + bits))
  .concat('EdDSA', 'Ed25519');
const clockToleranceSeconds = 30;
const maxIssuers = 256;

export class TokenVerifier {
  readonly #clock: Clock;
  readonly #issuers = new BoundedMap<string, IssuerKeys>(maxIssuers);
  readonly #known: KnownIssuers;

  constructor(clock: Clock, known: KnownIssuers = {}) {
    this.#known = known;
    this.#clock = clock;
  }

  /**
   * Returns what the token claims, after the checks that need no role. Throws `access.denied` like `verify`. Nothing of
   * the result may be believed.
   */
  readUnverified(token: string): JwtClaims {
    try {
      const claims = decodeJwt(token);
      const { sub, exp, nbf = 0 } = claims;
      const nowSeconds = this.#clock.wallMs() / 1000;
      if (!algorithms.includes(decodeProtectedHeader(token).alg ?? '')) throw invalid('its algorithm is not accepted');
      if (typeof exp !== 'number') throw invalid('it has no expiry');
      if (exp <= nowSeconds - clockToleranceSeconds) throw new errors.JWTExpired('expired', claims);
      if (nbf > nowSeconds + clockToleranceSeconds) throw invalid('it is not valid yet');
      if (typeof sub !== 'string' || sub === '') throw invalid('it has no subject');
      return { ...claims, sub };
    } catch (cause) {
      throw refusal(cause);
    }
  }

  /**
   * Checks the signature, the issuer, the audience and the times. Rejects with `openid.unreachable`, or with
   * `access.denied` and the detail `what`, which is `expired_token` or `invalid_token`.
   */
  async verify(token: string, trust: RoleTrust & { readonly issuer: string }): Promise<JwtClaims> {
    try {
      return await this.#verify(token, trust);
    } catch (cause) {
      throw isCopysetError(cause, 'openid.unreachable') ? cause : refusal(cause);
    }
  }

  async #verify(token: string, { issuer, audiences, ca, jwks }: RoleTrust & { readonly issuer: string }) {
    // A token of another issuer is no reason to fetch keys.
    if (decodeJwt(token).iss !== issuer) throw invalid('the role does not trust its issuer');
    const check = async (keys: JWTVerifyGetKey): Promise<JwtClaims> => {
      const times = { clockTolerance: clockToleranceSeconds, currentDate: new Date(this.#clock.wallMs()) };
      const rules = { algorithms, issuer, audience: [...audiences], requiredClaims: ['exp', 'aud'], ...times };
      const { payload } = await jwtVerify(token, keys, rules);
      if (typeof payload.sub !== 'string' || payload.sub === '') throw invalid('it has no subject');
      return { ...payload, sub: payload.sub };
    };
    if (jwks !== undefined) return await check(createLocalJWKSet(JSON.parse(jwks)));
    const keys = this.#issuers.getOrInsertComputed(`${issuer} ${ca}`, () => this.#keysOf(issuer, ca));
    try {
      return await check(await keys.current());
    } catch (error) {
      if (!(error instanceof errors.JWKSNoMatchingKey || error instanceof errors.JWSSignatureVerificationFailed))
        throw error;
      return await check(await keys.latest());
    }
  }

  #keysOf(issuer: string, ca: string | undefined): IssuerKeys {
    const { signOn, kubernetes } = this.#known;
    if (ca !== undefined && issuer === kubernetes?.issuer) return clusterKeys(kubernetes, ca, this.#clock);
    return discoveredKeys(issuer, ca ?? (issuer === signOn?.issuer ? signOn.ca : undefined), this.#clock);
  }
}

function invalid(reason: string): CopysetError {
  return new CopysetError('access.denied', reason);
}

function refusal(cause: unknown): CopysetError {
  const what = cause instanceof errors.JWTExpired ? 'expired_token' : 'invalid_token';
  const reason = cause instanceof errors.JWTExpired ? 'it has expired' : (cause as Error).message;
  return new CopysetError('access.denied', `The web identity token is refused: ${reason}`, { details: { what } });
}
