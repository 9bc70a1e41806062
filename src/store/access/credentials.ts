/** The identity and the team of a request's sender, and the access keys that prove that identity. */
import type { CallOptions } from '../../base/async/abort.ts';
import { fromUtf8, hex, utf8 } from '../../base/bytes.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { decrypt, deriveKey, encrypt } from '../../base/encryption/cipher.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Random } from '../../base/random.ts';
import type { Requester } from '../../base/teams/fair-shares.ts';
import { anonymousTeam, type Membership, type TeamLimits } from '../../base/teams/team.ts';
import { type Policy, parseKeyPolicy } from '../../contracts/policy/policy.ts';
import {
  type AccessKeyRecord,
  findKeyChain,
  isRoleId,
  roleId,
  roleName,
  type TrustRecord,
} from '../catalog/access-keys.ts';
import type { Kv } from '../kv/kv.ts';

/** The user of an access key, as named in policies, together with the policy that the operator gave the key. */
export type User = {
  readonly accessKeyId: string;
  readonly arn: string;
  readonly name: string;
  readonly policy: Policy;
  /** Only roles and keys without a parent have limits. */
  readonly limits?: TeamLimits | undefined;
};

/** Nobody may assume a role without `trust`. */
export type Role = User & { readonly trust: TrustRecord | undefined };

/** The facts about temporary credentials (see temporary-credentials.ts). */
export type Session = {
  /** The temporary access key id, with which requests are signed. */
  readonly accessKeyId: string;
  /** The name of the access key, or of the key or user that has assumed the roles. */
  readonly name: string;
  /** The requester chooses this name, so it proves nothing. */
  readonly sessionName: string;
  /** What follows the role in `aws:userid`: the verified subject of a token, or the name that a trusted key chose. */
  readonly userId: string;
  readonly expiresAtMs: number;
  /** If there is a session policy, it must allow each request too. */
  readonly policy: Policy | undefined;
};

/**
 * `accessKeyId` names the sender in logs and for fair shares. With temporary credentials it is the id of the permanent
 * key, or `role:ROLES/HOLDER`, so that more sessions do not get a larger share.
 */
export type Identity =
  | { readonly kind: 'root'; readonly accessKeyId: string; readonly arn?: string; readonly session?: Session }
  | {
      readonly kind: 'role';
      readonly accessKeyId: string;
      /** A request is allowed if one of these roles is allowed to send it. */
      readonly roles: readonly [Role, ...Role[]];
      readonly session?: Session;
    }
  | {
      readonly kind: 'user';
      readonly accessKeyId: string;
      /**
       * The key and its ancestors, nearest first. A request is allowed only if each of these keys is allowed to send
       * it.
       */
      readonly users: readonly [User, ...User[]];
      readonly session?: Session;
    }
  | { readonly kind: 'anonymous'; readonly session?: undefined };

/** The policies of the sender's keys or roles, followed by its session policy. */
export function policiesOf(identity: Identity): readonly Policy[] {
  const users = identity.kind === 'user' ? identity.users : identity.kind === 'role' ? identity.roles : [];
  return [...users.map(({ policy }) => policy), ...(identity.session?.policy ? [identity.session.policy] : [])];
}

/** The owner of the store, identified by the key created at the first start. */
export function rootIdentity(accessKeyId: string): Identity {
  return { kind: 'root', accessKeyId };
}

export const anonymous: Identity = { kind: 'anonymous' };

export type AccessKey = { readonly accessKeyId: string; readonly secretAccessKey: string };

/** The root key and the id of the account that owns all buckets. Both change when a site joins a group. */
export type Account = { readonly key: AccessKey; readonly accountId: string };

/** An access key and its user. The secret is only used for signatures; never log or send it. */
export type Credential = AccessKey & {
  readonly identity: Identity;
  /** When the key or an ancestor was last enabled again. Whatever was derived from the key earlier has ended. */
  readonly enabledAtMs?: number | undefined;
};

/**
 * Whether a URL or a token that a client has derived from the key has ended. Such times have whole seconds. Without a
 * time, it counts as older than any change of the key.
 */
export function hasEnded({ enabledAtMs = 0 }: Credential, madeAtMs = 0): boolean {
  return madeAtMs + 1000 < enabledAtMs;
}

export type Credentials = {
  /** Finds a permanent key or a role. For the id in a request, use `CredentialFinder` instead. */
  find(accessKeyId: string, options?: CallOptions): Promise<Credential | undefined>;
};

export type FoundRole = { readonly credential: Credential; readonly role: Role };

/** Resolves with undefined if the role is missing or disabled. */
export async function findRole(all: Credentials, name: string, options: CallOptions): Promise<FoundRole | undefined> {
  const credential = await all.find(roleId(name), options);
  return credential?.identity.kind === 'role' ? { credential, role: credential.identity.roles[0] } : undefined;
}

/** Credentials that contain only the root key. */
export function rootCredentials(key: AccessKey): Credentials {
  const credential = { ...key, identity: rootIdentity(key.accessKeyId) };
  return { find: async (accessKeyId) => (accessKeyId === key.accessKeyId ? credential : undefined) };
}

export type KeyStore = {
  /** The key and its ancestors, nearest first; empty if the key cannot be used. */
  readonly findKeyChain: (accessKeyId: string, options?: CallOptions) => Promise<readonly AccessKeyRecord[]>;
};

export function catalogKeys(kv: Kv): KeyStore {
  return { findKeyChain: (accessKeyId, options) => findKeyChain(kv, accessKeyId, options) };
}

type CredentialsOptions = {
  readonly root: AccessKey;
  readonly accountId: string;
  /** The key that decrypts the secrets of all non-root keys. Undefined if the root key cannot decrypt this data key. */
  readonly dataKey: Uint8Array | undefined;
  readonly keys: KeyStore;
};

/** The maximum number of keys whose decrypted secret and parsed policy are cached. */
const maxCachedKeys = 1024;

/** The root key and the keys in the catalog. The catalog is read for every request, so that changes apply at once. */
export function storeCredentials({ root, accountId, dataKey, keys }: CredentialsOptions): Credentials {
  const rootCredential: Credential = {
    ...root,
    identity: { kind: 'root', accessKeyId: root.accessKeyId, arn: rootArn(accountId) },
  };
  const box = new SecretBox({ dataKey, rootSecret: root.secretAccessKey });
  const cache = new BoundedMap<string, { readonly version: string; readonly credential: Credential }>(maxCachedKeys);
  const read = (accessKeyId: string, chain: readonly AccessKeyRecord[]): Credential | undefined => {
    const [record, ...parents] = chain;
    if (record === undefined) return undefined;
    const version = chain.map(versionOf).join();
    const known = cache.get(accessKeyId);
    if (known?.version === version) return known.credential;
    const users = [userOf(record, accountId), ...parents.map((parent) => userOf(parent, accountId))] as const;
    const secretAccessKey = box.decrypt(accessKeyId, record.encryptedSecret);
    const identity: Identity = isRoleId(accessKeyId)
      ? { kind: 'role', accessKeyId, roles: [roleOf(record, accountId)] }
      : { kind: 'user', accessKeyId, users };
    // Nothing was derived from the key before it existed, so an earlier enabling of an ancestor has nothing to end.
    const sinceCreation = parents.map((each) => each.enabledAtMs ?? 0).filter((atMs) => atMs > record.createdAtMs);
    const enabledAtMs = Math.max(record.enabledAtMs ?? 0, ...sinceCreation);
    const credential = { accessKeyId, secretAccessKey, identity, enabledAtMs };
    cache.set(accessKeyId, { version, credential });
    return credential;
  };
  return {
    find: (accessKeyId, options) =>
      accessKeyId === root.accessKeyId
        ? Promise.resolve(rootCredential)
        : keys.findKeyChain(accessKeyId, options).then((chain) => read(accessKeyId, chain)),
  };
}

export function rootArn(accountId: string): string {
  return `arn:aws:iam::${accountId}:root`;
}

export function userArn(accountId: string, name: string): string {
  return `arn:aws:iam::${accountId}:user/${name}`;
}

export function roleArn(accountId: string, name: string): string {
  return `arn:aws:iam::${accountId}:role/${name}`;
}

function versionOf({ encryptedSecret, policy, trust, limits, enabledAtMs }: AccessKeyRecord): string {
  const rest = (trust ?? limits ?? enabledAtMs) === undefined ? '' : JSON.stringify([trust, limits, enabledAtMs]);
  return hex(encryptedSecret) + policy + rest;
}

function roleOf(record: AccessKeyRecord, accountId: string): Role {
  const name = roleName(record.accessKeyId);
  return { ...userOf(record, accountId), arn: roleArn(accountId, name), name, trust: record.trust };
}

function userOf({ accessKeyId, name, policy, limits }: AccessKeyRecord, accountId: string): User {
  return {
    accessKeyId,
    arn: userArn(accountId, name),
    name,
    policy: parseKeyPolicy(policy, { isStored: true }),
    limits,
  };
}

type SecretBoxKeys = {
  /** Undefined if the current root key cannot decrypt the data key. */
  readonly dataKey: Uint8Array | undefined;
  readonly rootSecret: string;
};

/** Encrypts the secrets of access keys with the data key of the store (see access/data-key.ts). */
export class SecretBox {
  /** A key derived from the root secret. It encrypts new secrets while the data key cannot be decrypted. */
  readonly #rootKey: Uint8Array;
  readonly #key: Uint8Array;

  constructor({ dataKey, rootSecret }: SecretBoxKeys) {
    this.#rootKey = deriveKey(rootSecret, 'copyset access key secrets v1');
    this.#key = dataKey ?? this.#rootKey;
  }

  encrypt(accessKeyId: string, secret: string, random: Random): Uint8Array {
    return encrypt(this.#key, { text: utf8(secret), label: utf8(accessKeyId), random });
  }

  canDecrypt(accessKeyId: string, encrypted: Uint8Array): boolean {
    return Boolean(this.#find(accessKeyId, encrypted));
  }

  /** Throws `access.denied` if the secret was encrypted with another root key. */
  decrypt(accessKeyId: string, encrypted: Uint8Array): string {
    const secret = this.#find(accessKeyId, encrypted);
    if (secret) return secret;
    throw new CopysetError(
      'access.denied',
      `The secret of access key ${accessKeyId} was encrypted with another root key. ` +
        'Start the store with that root key, or create the access key again',
    );
  }

  /**
   * Re-encrypts a secret with the data key if it was encrypted with the root key. Returns undefined if
   * that is unnecessary or impossible.
   */
  update(accessKeyId: string, encrypted: Uint8Array, random: Random): Uint8Array | undefined {
    if (this.#open(this.#key, accessKeyId, encrypted)) return undefined;
    const secret = this.#open(this.#rootKey, accessKeyId, encrypted);
    return secret ? this.encrypt(accessKeyId, secret, random) : undefined;
  }

  #find(accessKeyId: string, encrypted: Uint8Array): string | undefined {
    return this.#open(this.#key, accessKeyId, encrypted) || this.#open(this.#rootKey, accessKeyId, encrypted);
  }

  #open(key: Uint8Array, accessKeyId: string, encrypted: Uint8Array): string | undefined {
    return fromUtf8(decrypt(key, encrypted, utf8(accessKeyId)) ?? new Uint8Array());
  }
}

/** The root key and account id of a running server. They change when the site joins a group. */
export class ServerAccount {
  current: Account;
  /** Stores a root key for commands and later starts. Undefined if the root key is in the configuration. */
  readonly saveRootKey: ((key: AccessKey) => Promise<void>) | undefined;
  #onSwitch: ((account: Account) => void) | undefined;

  constructor(account: Account, saveRootKey: ServerAccount['saveRootKey']) {
    this.current = account;
    this.saveRootKey = saveRootKey;
  }

  switchTo(account: Account): void {
    this.current = account;
    this.#onSwitch?.(account);
  }

  /** Calls `act` now, and whenever the account changes. */
  onSwitch(act: (account: Account) => void): void {
    this.#onSwitch = act;
    act(this.current);
  }
}

/** Returns undefined for any other access key than that of an edge. */
export function edgeOfKey(accessKeyId: string): string | undefined {
  return /^EDGE([0-9A-F]{16})$/.exec(accessKeyId)?.[1]?.toLowerCase();
}

/**
 * A key belongs to the team of its topmost parent. A session counts for its key, or for its first role by name. Nothing
 * that a tenant can create or choose leads to another team.
 */
export function teamOf(identity: Identity): Membership {
  if (identity.kind === 'anonymous') return { team: anonymousTeam };
  if (identity.kind === 'root') return { team: 'root' };
  const { name, limits } =
    identity.kind === 'user'
      ? (identity.users.at(-1) ?? identity.users[0])
      : identity.roles.reduce((first, role) => (role.name < first.name ? role : first));
  // The user of an edge's key is called `edge-NAME`, which a tenant's key could be called too.
  if (identity.kind === 'user' && edgeOfKey(identity.users[0].accessKeyId) !== undefined)
    return { team: name.replace('edge-', 'edge:') };
  return { team: `${identity.kind}:${name}`, limits };
}

export function requesterOf(identity: Identity, address: string): Requester {
  const { team, limits } = teamOf(identity);
  return { key: identity.kind === 'anonymous' ? '' : identity.accessKeyId, address, team, limits };
}
