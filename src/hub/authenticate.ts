/** Finds out who has sent a request. hub-format/tokens.ts describes the tokens. */
import type { Credential } from '../access/credentials.ts';
import type { CredentialFinder } from '../access/temporary-credentials.ts';
import type { CallOptions } from '../base/async/abort.ts';
import { equalBytes, utf8 } from '../base/bytes.ts';
import { sha256 } from '../base/hash.ts';
import { claimOf, makeToken, type TokenClaim, tokenPrefix } from '../hub-format/tokens.ts';
import type { HeaderFields } from '../s3/request.ts';
import { hubError } from './errors.ts';

export type TokenHolder = { readonly credential: Credential; readonly claim: TokenClaim };

type Request = {
  readonly bucket: string;
  /** The path below the endpoint. */
  readonly path: string;
  readonly headers: HeaderFields;
  readonly query: URLSearchParams;
  readonly nowMs: number;
};

export const tokenAdvice = 'Set HF_TOKEN to the output of `copyset hub token BUCKET`';

/**
 * Resolves with undefined for an anonymous request. Clients also send the token that their user has for huggingface.co.
 * Such a request counts as anonymous, so that public repositories work without further settings.
 */
export async function authenticate(
  finder: CredentialFinder,
  { bucket, path, headers, query, nowMs }: Request,
  options: CallOptions,
): Promise<TokenHolder | undefined> {
  const inQuery = query.get('token');
  const token = inQuery ?? /^Bearer +(\S+)$/i.exec(headers.get('authorization') ?? '')?.[1];
  if (token === undefined || !token.startsWith(tokenPrefix)) return undefined;
  const claim = claimOf(token);
  const credential = claim && (await finder.find(claim, options));
  if (!claim || !credential || !isSame(token, makeToken(claim, credential.secretAccessKey, bucket))) {
    const problem = `The token is not valid for bucket ${bucket}, or its access key was disabled or removed`;
    throw hubError('InvalidToken', `${problem}. ${tokenAdvice}`);
  }
  const { scope, expiresAtMs = Number.POSITIVE_INFINITY } = claim;
  if (nowMs >= expiresAtMs) throw hubError('InvalidToken', `The token has expired. ${tokenAdvice}`);
  // URLs end up in logs, so they must not contain a token that is valid for everything.
  const isInScope = scope === undefined ? inQuery === null : `${path}/`.startsWith(`${scope}/`);
  if (!isInScope) throw hubError('InvalidToken', 'The token is not valid for this request');
  return { credential, claim };
}

/** Compares hashes, so that the time reveals nothing about the right token. */
function isSame(left: string, right: string): boolean {
  return equalBytes(sha256(utf8(left)), sha256(utf8(right)));
}
