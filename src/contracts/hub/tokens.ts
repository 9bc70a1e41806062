/**
 * The tokens that Hugging Face clients send. A token is derived from an access key, and nothing is stored: the server
 * derives it again from the key's secret. So it has the key's current permissions, works in every site, and ends with
 * the key. It is valid only for the Hub API of one bucket, and does not reveal the secret.
 *
 *     "hf_copyset" access key id "zz" session token "zz" expiry "zz" signature ["zz" time of issue]
 *
 * The JavaScript client requires the prefix `hf_`, and llama.cpp only letters and digits after it. So every other
 * character of a field, and `z` itself, is written as `z` and two hex digits.
 *
 * A token with a scope has a second form, because a path can contain any character. Only the server makes such tokens.
 * Users may still have tokens of that form without a scope, and those stay valid as long as their key.
 *
 *     "hf_copyset_" base64url(JSON of [access key id, session token, scope, expiry, signature, time of issue])
 */
import * as v from 'valibot';
import { equalBytes, hex, utf8 } from '../../base/bytes.ts';
import { hmacSha256, sha256 } from '../../base/hash/hash.ts';

export const tokenPrefix = 'hf_copyset';
const jsonPrefix = `${tokenPrefix}_`;
const separator = 'zz';

/** llama.cpp does not send a longer token. Only temporary credentials can make one. */
export const maxPortableLength = 256;

export type TokenPayload = {
  readonly accessKeyId: string;
  /** Set if the access key is a temporary one. */
  readonly sessionToken?: string | undefined;
  /** If set, the token is valid only for this path below the endpoint, and for the paths below that one. */
  readonly scope?: string | undefined;
  readonly expiresAtMs?: number | undefined;
  /** A token without this time does not work with a key that was disabled and enabled again. */
  readonly issuedAtMs?: number | undefined;
};

export function makeToken(payload: TokenPayload, secretAccessKey: string, bucket: string): string {
  const fields = signedFields(payload, secretAccessKey, bucket);
  return payload.scope === undefined ? plainToken(fields) : jsonToken(fields);
}

/** Whether the token was made with this secret for this bucket. */
export function isGenuine(token: string, secretAccessKey: string, bucket: string): boolean {
  const payload = payloadOf(token);
  if (payload === undefined) return false;
  const form = token.startsWith(jsonPrefix) ? jsonToken : plainToken;
  const genuine = form(signedFields(payload, secretAccessKey, bucket));
  // Hashes are compared, so that the time reveals nothing about the right token.
  return equalBytes(sha256(utf8(token)), sha256(utf8(genuine)));
}

type Fields = readonly [id: string, session: string, scope: string, expiry: number, mac: string, ...issued: number[]];

function signedFields(payload: TokenPayload, secretAccessKey: string, bucket: string): Fields {
  const fields = [
    payload.accessKeyId,
    payload.sessionToken ?? '',
    payload.scope ?? '',
    payload.expiresAtMs ?? 0,
  ] as const;
  const issued = payload.issuedAtMs === undefined ? [] : [payload.issuedAtMs];
  const signed = utf8(JSON.stringify(['copyset hub token v1', bucket, ...fields, ...issued]));
  return [...fields, hex(hmacSha256(utf8(secretAccessKey), signed).subarray(0, 16)), ...issued];
}

function jsonToken(fields: Fields): string {
  return jsonPrefix + Buffer.from(JSON.stringify(fields)).toString('base64url');
}

function plainToken([accessKeyId, sessionToken, , expiresAtMs, signature, ...issued]: Fields): string {
  const encode = (field: string) =>
    field.replace(/[^A-Za-y0-9]/gu, (character) => hex(utf8(character)).replace(/../g, 'z$&'));
  const fields = [accessKeyId, sessionToken, expiresAtMs, signature, ...issued];
  return tokenPrefix + fields.map(String).map(encode).join(separator);
}

const fieldsSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.tuple([v.string(), v.string(), v.string(), v.number(), v.unknown(), v.optional(v.number())]),
);

function readJsonToken(token: string) {
  const parsed = v.safeParse(fieldsSchema, Buffer.from(token.slice(jsonPrefix.length), 'base64url').toString());
  return parsed.success ? parsed.output : undefined;
}

function readPlainToken(token: string) {
  const decode = (field: string) =>
    field.replace(/(?:z[0-9a-f]{2})+/g, (codes) => Buffer.from(codes.replaceAll('z', ''), 'hex').toString());
  const fields = token.slice(tokenPrefix.length).split(separator, 5).map(decode);
  const [accessKeyId = '', sessionToken, expiry = '', signature, issued = '0'] = fields;
  if (![expiry, issued].every((time) => /^\d{1,16}$/.test(time))) return undefined;
  return [accessKeyId, sessionToken, '', Number(expiry), signature, Number(issued)] as const;
}

/** Returns the payload of a token, or undefined if it is malformed. `isGenuine` verifies the payload. */
export function payloadOf(token: string): TokenPayload | undefined {
  const fields = token.startsWith(jsonPrefix) ? readJsonToken(token) : readPlainToken(token);
  if (fields === undefined) return undefined;
  const [accessKeyId, sessionToken, scope, expiresAtMs, , issuedAtMs] = fields;
  return {
    accessKeyId,
    sessionToken: sessionToken || undefined,
    scope: scope || undefined,
    expiresAtMs: expiresAtMs || undefined,
    issuedAtMs: issuedAtMs || undefined,
  };
}
