/** The identity of a request's sender, and the access keys that prove that identity. */
import type { CallOptions } from '../base/async/abort.ts';
import { fromUtf8, hex, utf8 } from '../base/bytes.ts';
import { CopysetError } from '../base/errors.ts';
import type { Random } from '../base/random.ts';
import type { AccessKeyRecord } from '../catalog/records/access-key.ts';
import { decrypt, deriveKey, encrypt } from '../encryption/cipher.ts';
import { type Policy, parseKeyPolicy } from './policy.ts';

/** The user of an access key, as named in policies, together with the policy that the operator gave the key. */
export type User = {
  readonly accessKeyId: string;
  readonly arn: string;
  readonly name: string;
  readonly policy: Policy;
};

export type Identity =
  | { readonly kind: 'root'; readonly accessKeyId: string }
  | {
      readonly kind: 'user';
      readonly accessKeyId: string;
      /**
       * The key and its ancestors, nearest first. A request is allowed only if each of these keys is allowed to send
       * it.
       */
      readonly users: readonly [User, ...User[]];
    }
  | { readonly kind: 'anonymous' };

/** The owner of the store, identified by the key created at the first start. */
export function rootIdentity(accessKeyId: string): Identity {
  return { kind: 'root', accessKeyId };
}

export const anonymous: Identity = { kind: 'anonymous' };

export type AccessKey = { readonly accessKeyId: string; readonly secretAccessKey: string };

/** The root key and the id of the account that owns all buckets. Both change when a site joins a group. */
export type Account = { readonly key: AccessKey; readonly accountId: string };

/** An access key and its user. The secret is only used for signatures; never log or send it. */
type Credential = AccessKey & { readonly identity: Identity };

export type Credentials = {
  /** Undefined if there is no such key. */
  find(accessKeyId: string, options?: CallOptions): Promise<Credential | undefined>;
};

/** Credentials that contain only the root key. */
export function rootCredentials(key: AccessKey): Credentials {
  const credential = { ...key, identity: rootIdentity(key.accessKeyId) };
  return { find: async (accessKeyId) => (accessKeyId === key.accessKeyId ? credential : undefined) };
}

export type KeyStore = {
  /** The key and its ancestors, nearest first; empty if the key cannot be used. */
  findKeyChain(accessKeyId: string, options?: CallOptions): Promise<readonly AccessKeyRecord[]>;
};

type CredentialsOptions = {
  readonly root: AccessKey;
  readonly accountId: string;
  /** The key that decrypts the secrets of all non-root keys. Undefined if the root key cannot decrypt this data key. */
  readonly dataKey: Uint8Array | undefined;
  readonly store: KeyStore;
};

/** The maximum number of keys whose decrypted secret and parsed policy are cached. */
const maxCachedKeys = 1024;

/** The root key and the keys in the catalog. The catalog is read for every request, so that changes apply at once. */
export function storeCredentials({ root, accountId, dataKey, store }: CredentialsOptions): Credentials {
  const rootOnly = rootCredentials(root);
  const box = new SecretBox({ dataKey, rootSecret: root.secretAccessKey });
  const cache = new Map<string, { readonly version: string; readonly credential: Credential }>();
  const read = (accessKeyId: string, chain: readonly AccessKeyRecord[]): Credential | undefined => {
    const [record, ...parents] = chain;
    if (record === undefined) return undefined;
    const version = chain.map(({ encryptedSecret, policy }) => hex(encryptedSecret) + policy).join();
    const known = cache.get(accessKeyId);
    if (known?.version === version) return known.credential;
    const users = [userOf(record, accountId), ...parents.map((parent) => userOf(parent, accountId))] as const;
    const secretAccessKey = box.decrypt(accessKeyId, record.encryptedSecret);
    const credential: Credential = { accessKeyId, secretAccessKey, identity: { kind: 'user', accessKeyId, users } };
    if (cache.size >= maxCachedKeys) cache.clear();
    cache.set(accessKeyId, { version, credential });
    return credential;
  };
  return {
    find: (accessKeyId, options) =>
      accessKeyId === root.accessKeyId
        ? rootOnly.find(accessKeyId)
        : store.findKeyChain(accessKeyId, options).then((chain) => read(accessKeyId, chain)),
  };
}

export function rootArn(accountId: string): string {
  return `arn:aws:iam::${accountId}:root`;
}

export function userArn(accountId: string, name: string): string {
  return `arn:aws:iam::${accountId}:user/${name}`;
}

function userOf({ accessKeyId, name, policy }: AccessKeyRecord, accountId: string): User {
  return { accessKeyId, arn: userArn(accountId, name), name, policy: parseKeyPolicy(policy, { isStored: true }) };
}

type SecretBoxKeys = {
  /** Undefined if the current root key cannot decrypt the data key. */
  readonly dataKey: Uint8Array | undefined;
  readonly rootSecret: string;
};

/** Encrypts the secrets of access keys with the data key of the store (see access/data-key.ts). */
export class SecretBox {
  /** A key derived from the root secret. Earlier versions of Copyset encrypted all secrets with this key. */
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
   * Re-encrypts a secret with the data key if an earlier version encrypted it with the root key. Returns undefined if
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
