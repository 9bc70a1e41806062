/**
 * Temporary credentials, for STS and for the sessions of the console. Nothing is stored: the session token says what
 * the credentials are, and is encrypted with a key that is derived from the secrets of their sources. A source is an
 * access key or a role. A token has this layout:
 *
 *     base64url(ids of the sources, separated by commas) "." base64url(encrypted record of the session)
 *
 * Each request reads the sources again. So a token works on every node and at every site that knows them, has their
 * current permissions, and ends for good when one of them is disabled, is removed or gets another secret.
 *
 * The holder of an access key can forge tokens whose only source is that key. They are worth no more than the key,
 * because the permissions and the name in the audit log come from the key, and never from the token.
 */
import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { hex, utf8 } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { decrypt, deriveKey, encrypt } from '../../base/encryption/cipher.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import type { Random } from '../../base/random.ts';
import { parseKeyPolicy } from '../../contracts/policy/policy.ts';
import { isRoleId, roleId } from '../catalog/access-keys.ts';
import { defineRecord, optional, type RecordOf, required, textField, uintField } from '../catalog/codec.ts';
import type { AccessKey, Credential, Credentials, Identity, Session } from './credentials.ts';

/**
 * The token alone proves nothing, because every presigned URL shows it. A cookie must therefore also hold the secret,
 * and the server must check it.
 */
export type TemporaryCredentials = AccessKey & { readonly sessionToken: string; readonly expiresAtMs: number };

/** The caller has already checked that the requester owns the key, or may assume the roles. */
export type Grant = {
  readonly source: KeySource | RoleSource;
  readonly durationMs: number;
  /**
   * A session policy, in the form of a key's policy. A request needs its permission as well as that of the roles.
   * A key alone cannot have one.
   */
  readonly policy?: string | undefined;
};

/** A permanent access key, which may be the root key. */
type KeySource = { readonly accessKeyId: string };

type RoleSource = {
  /** The names of the roles. A request is allowed if one of them may send it. */
  readonly roles: readonly string[];
  /** Who has assumed the roles, as verified: a person, a service account or an access key id. */
  readonly holder: string;
  /** The name that the requester chose for the session. By default it is the holder. */
  readonly sessionName?: string | undefined;
  /** The `sub` claim, if a token of an OpenID provider was verified. */
  readonly subject?: string | undefined;
  /** The key that has assumed the roles, if any. The credentials work only as long as this key does. */
  readonly accessKeyId?: string | undefined;
};

export const maxRolesInSession = 32;
/** This leaves room for the id and the secret in a cookie of 4096 bytes. */
const maxTokenLength = 3600;
const maxCachedSessions = 1024;

const fields = {
  secretAccessKey: required(1, textField),
  expiresAtMs: required(2, uintField),
  policy: optional(3, textField),
  holder: optional(4, textField),
  sessionName: optional(5, textField),
  subject: optional(6, textField),
  issuedAtMs: optional(7, uintField),
};
const sessionCodec = defineRecord('session', 1, fields);

/** What a request says about its sender. Without a token, the id is that of a permanent key. */
export type CredentialId = { readonly accessKeyId: string; readonly sessionToken?: string | undefined };

type Dependencies = { readonly credentials: Credentials; readonly clock: Clock };

/**
 * Rejects with `access.denied` if a source is missing or disabled, and with `request.invalid` if the policy is invalid
 * or the token would be too large. Temporary credentials cannot be a source, so they cannot extend their own life.
 */
export async function issueTemporaryCredentials(
  { credentials, clock, random }: Dependencies & { readonly random: Random },
  { source, durationMs, policy }: Grant,
  options: CallOptions = {},
): Promise<TemporaryCredentials> {
  if (policy !== undefined) parseKeyPolicy(policy);
  const { roles = [], holder, sessionName, subject, accessKeyId: keyId } = source as Partial<RoleSource>;
  if (roles.length > maxRolesInSession) throw tooLarge(`A session can have at most ${maxRolesInSession} roles`);
  const ids = [...roles.map(roleId), ...(keyId === undefined ? [] : [keyId])];
  const isRoleAsKey = keyId !== undefined && isRoleId(keyId);
  const hasNoRoles = 'roles' in source && roles.length === 0;
  const sources = isRoleAsKey || hasNoRoles ? undefined : await findSources(credentials, ids, options);
  if (sources === undefined) throw new CopysetError('access.denied', 'The access key or role is missing or disabled');

  const accessKeyId = `ASIA${hex(random.bytes(8)).toUpperCase()}`;
  const secretAccessKey = Buffer.from(random.bytes(30)).toString('base64url');
  const expiresAtMs = Math.floor(clock.wallMs() + durationMs);
  // A source may have been enabled by a node whose clock is ahead.
  const issuedAtMs = Math.max(Math.floor(clock.wallMs()), lastEnabledAtMs(sources));
  const text = sessionCodec.encode({ secretAccessKey, expiresAtMs, policy, holder, sessionName, subject, issuedAtMs });
  const sealed = encrypt(keyOf(secretsOf(sources)), { text, label: utf8(accessKeyId), random });
  const sessionToken = [utf8(ids.join()), sealed].map((part) => Buffer.from(part).toString('base64url')).join('.');
  if (sessionToken.length > maxTokenLength) throw tooLarge('The session policy and the roles do not fit into a token');
  return { accessKeyId, secretAccessKey, sessionToken, expiresAtMs };
}

/** Finds the secret and the identity that belong to an access key id, whether it is permanent or temporary. */
export class CredentialFinder {
  readonly #deps: Dependencies;
  /** Decrypted tokens, by access key id. */
  readonly #cache = new BoundedMap<
    string,
    { readonly token: string; readonly secrets: string; readonly opened: Opened }
  >(maxCachedSessions);

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /**
   * Resolves with undefined if there is no such permanent key. Rejects with `access.denied` if a token is invalid or
   * has expired. The caller must still check that the sender knows the secret.
   */
  find({ accessKeyId, sessionToken }: CredentialId, options: CallOptions = {}): Promise<Credential | undefined> {
    if (sessionToken !== undefined) return this.#findTemporary(accessKeyId, sessionToken, options);
    return isRoleId(accessKeyId) ? Promise.resolve(undefined) : this.#deps.credentials.find(accessKeyId, options);
  }

  async #findTemporary(accessKeyId: string, token: string, options: CallOptions): Promise<Credential> {
    const [, ids, sealed = ''] = (token.length <= maxTokenLength && /^([\w-]+)\.([\w-]+)$/.exec(token)) || [];
    if (ids === undefined || !/^ASIA[0-9A-F]{16}$/.test(accessKeyId)) throw invalidToken();
    const { credentials, clock } = this.#deps;
    const sources = await findSources(credentials, Buffer.from(ids, 'base64url').toString().split(','), options);
    if (sources === undefined) throw invalidToken();
    const secrets = secretsOf(sources);
    const known = this.#cache.get(accessKeyId);
    const isKnown = known?.token === token && known.secrets === secrets;
    const opened = isKnown ? known.opened : open(accessKeyId, sealed, sources);
    if (!isKnown) this.#cache.set(accessKeyId, { token, secrets, opened });
    if ((opened.issuedAtMs ?? 0) < lastEnabledAtMs(sources)) throw invalidToken();
    if (clock.wallMs() >= opened.expiresAtMs)
      throw new CopysetError('access.denied', 'The provided token has expired', { details: { s3: 'ExpiredToken' } });
    return { accessKeyId, secretAccessKey: opened.secretAccessKey, identity: identityOf(sources, opened) };
  }
}

type Sources = readonly [Credential, ...Credential[]];
type Opened = Omit<RecordOf<typeof fields>, 'policy'> & Pick<Session, 'accessKeyId' | 'policy'>;

/** The ids are roles followed by at most one key. Resolves with undefined unless all of them can be used. */
async function findSources(credentials: Credentials, ids: readonly string[], options: CallOptions) {
  const isWellFormed = ids.slice(0, -1).every(isRoleId) && ids.every((id) => id.length > 0 && id.length <= 128);
  if (!isWellFormed || ids.length > maxRolesInSession + 1) return undefined;
  const sources: Credential[] = [];
  // The token is not verified yet, so a forged one must not be able to start many reads at once.
  for (const id of new Set(ids)) {
    const source = await credentials.find(id, options);
    if (source === undefined) return undefined;
    sources.push(source);
  }
  const [first, ...others] = sources;
  return first && ([first, ...others] satisfies Sources);
}

function lastEnabledAtMs(sources: Sources): number {
  return Math.max(...sources.map(({ enabledAtMs = 0 }) => enabledAtMs));
}

function secretsOf(sources: Sources): string {
  return JSON.stringify(sources.map(({ accessKeyId, secretAccessKey }) => [accessKeyId, secretAccessKey]));
}

function keyOf(secrets: string): Uint8Array {
  return deriveKey(secrets, 'copyset session token v1');
}

function open(accessKeyId: string, sealed: string, sources: Sources): Opened {
  const bytes = decrypt(keyOf(secretsOf(sources)), Buffer.from(sealed, 'base64url'), utf8(accessKeyId));
  if (bytes === undefined) throw invalidToken();
  try {
    const { policy, ...record } = sessionCodec.decode(bytes);
    // The holder of a key can forge its tokens, and must not be able to make the server parse and evaluate a policy.
    if (policy !== undefined && sources[0].identity.kind !== 'role') throw invalidToken();
    const parsed = policy === undefined ? undefined : parseKeyPolicy(policy, { isStored: true });
    return { ...record, accessKeyId, policy: parsed };
  } catch (error) {
    throwIfBug(error);
    throw invalidToken();
  }
}

function identityOf(sources: Sources, opened: Opened): Identity {
  const { accessKeyId, expiresAtMs, policy, holder = '', sessionName = holder, subject } = opened;
  const [{ identity }] = sources;
  assert(identity.kind !== 'anonymous', 'a source is a key or a role');
  if (identity.kind === 'role') {
    const others = sources.slice(1).flatMap((each) => (each.identity.kind === 'role' ? each.identity.roles : []));
    const roles = [...identity.roles, ...others] as const;
    const session = { accessKeyId, expiresAtMs, policy, name: holder, sessionName, userId: subject ?? sessionName };
    return { kind: 'role', accessKeyId: `${roleId(roles.map(({ name }) => name).join())}/${holder}`, roles, session };
  }
  const name = identity.kind === 'user' ? identity.users[0].name : 'root';
  return { ...identity, session: { accessKeyId, expiresAtMs, policy, name, sessionName: name, userId: name } };
}

function invalidToken(): CopysetError {
  const message = 'The session token is malformed, or its access key or role was disabled, removed or replaced';
  return new CopysetError('access.denied', message, { details: { s3: 'InvalidToken' } });
}

function tooLarge(message: string): CopysetError {
  return new CopysetError('request.invalid', message, { details: { what: 'session_token' } });
}
