/**
 * The tokens that Hugging Face clients send. A token is derived from an access key, and nothing is stored: the server
 * derives it again from the key's secret. So it has the key's current permissions, works in every site, and ends with
 * the key. It is valid only for the Hub API of one bucket, and does not reveal the secret.
 *
 *     "hf_copyset_" base64url(JSON of [access key id, session token, scope, expiry, signature])
 *
 * The JavaScript client requires the prefix `hf_`.
 */
import * as v from 'valibot';
import { hex, utf8 } from '../base/bytes.ts';
import { hmacSha256 } from '../base/hash.ts';

export const tokenPrefix = 'hf_copyset_';

export type TokenClaim = {
  readonly accessKeyId: string;
  /** Set if the access key is a temporary one. */
  readonly sessionToken?: string | undefined;
  /** If set, the token is valid only for this path below the endpoint, and for the paths below that one. */
  readonly scope?: string | undefined;
  readonly expiresAtMs?: number | undefined;
};

export function makeToken(claim: TokenClaim, secretAccessKey: string, bucket: string): string {
  const fields = [claim.accessKeyId, claim.sessionToken ?? '', claim.scope ?? '', claim.expiresAtMs ?? 0];
  const signed = utf8(JSON.stringify(['copyset hub token v1', bucket, ...fields]));
  const signature = hex(hmacSha256(utf8(secretAccessKey), signed).subarray(0, 16));
  return tokenPrefix + Buffer.from(JSON.stringify([...fields, signature])).toString('base64url');
}

const fieldsSchema = v.pipe(v.string(), v.parseJson(), v.tuple([v.string(), v.string(), v.string(), v.number()]));

/** Returns what a token claims, or undefined if it is malformed. To verify the claim, compare with `makeToken`. */
export function claimOf(token: string): TokenClaim | undefined {
  const parsed = v.safeParse(fieldsSchema, Buffer.from(token.slice(tokenPrefix.length), 'base64url').toString());
  if (!parsed.success) return undefined;
  const [accessKeyId, sessionToken, scope, expiresAtMs] = parsed.output;
  return {
    accessKeyId,
    sessionToken: sessionToken || undefined,
    scope: scope || undefined,
    expiresAtMs: expiresAtMs || undefined,
  };
}
