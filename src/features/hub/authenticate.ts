/** Finds out who has sent a request. contracts/hub/tokens.ts describes the tokens. */

import type { HeaderFields } from '../../api/s3/request.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { isCopysetError } from '../../base/errors.ts';
import { isGenuine, makeToken, payloadOf, type TokenPayload, tokenPrefix } from '../../contracts/hub/tokens.ts';
import { isWellFormedKeyId } from '../../contracts/s3/access-key-syntax.ts';
import { type Credential, hasEnded } from '../../store/access/credentials.ts';
import type { CredentialFinder } from '../../store/access/temporary-credentials.ts';
import { hubError } from './errors.ts';
import type { ScopedToken } from './route.ts';

export type TokenHolder = { readonly credential: Credential; readonly payload: TokenPayload };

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
  request: Request,
  options: CallOptions,
): Promise<TokenHolder | undefined> {
  const { bucket, path, query, nowMs } = request;
  const token = tokenOf(request);
  if (token === undefined) return undefined;
  const payload = payloadOf(token);
  const credential = payload && (await finder.find(payload, options).catch(refuseSession));
  const isValid = credential && isGenuine(token, credential.secretAccessKey, bucket);
  if (!payload || !isValid || hasEnded(credential, payload.issuedAtMs)) {
    const problem = `The token is not valid for bucket ${bucket}, or its access key was disabled or removed`;
    throw hubError('InvalidToken', `${problem}. ${tokenAdvice}`);
  }
  const { scope, expiresAtMs = Number.POSITIVE_INFINITY } = payload;
  if (nowMs >= expiresAtMs) throw hubError('InvalidToken', `The token has expired. ${tokenAdvice}`);
  // URLs end up in logs, so they must not contain a token that is valid for everything.
  const isInScope = scope === undefined ? !query.has('token') : `${path}/`.startsWith(`${scope}/`);
  if (!isInScope) throw hubError('InvalidToken', 'The token is not valid for this request');
  return { credential, payload };
}

function tokenOf({ headers, query }: Pick<Request, 'headers' | 'query'>): string | undefined {
  const token = query.get('token') ?? /^Bearer +(\S+)$/i.exec(headers.all('authorization').join())?.[1];
  return token?.startsWith(tokenPrefix) ? token : undefined;
}

/** Returns the id of the access key that the request names, without verifying it. */
export function unverifiedKeyOf(request: Pick<Request, 'headers' | 'query'>): string | undefined {
  const token = tokenOf(request);
  const id = token && payloadOf(token)?.accessKeyId;
  return id && isWellFormedKeyId(id) ? id : undefined;
}

function refuseSession(error: unknown): never {
  throw isCopysetError(error, 'access.denied') ? hubError('InvalidToken', `${error.message}. ${tokenAdvice}`) : error;
}

type Scope = { readonly bucket: string; readonly scope: string; readonly expiresAtMs: number };

/** See `HubCall.scopedToken`. The new token does not outlive the one from which it is derived. */
export function scopedToken({ payload, credential }: TokenHolder, { bucket, scope, ...wanted }: Scope): ScopedToken {
  const expiresAtMs = Math.floor(Math.min(wanted.expiresAtMs, payload.expiresAtMs ?? Number.POSITIVE_INFINITY));
  return { token: makeToken({ ...payload, scope, expiresAtMs }, credential.secretAccessKey, bucket), expiresAtMs };
}
