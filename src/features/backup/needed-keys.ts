/**
 * A snapshot has the records of encrypted objects as they were, so it needs the keys of that time, also after a rewrap
 * of the store. A master key is named by its id, and a key of the key service as `NAME:vVERSION`. Objects with SSE-C
 * need only their client's key.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { keyNameOf } from '../../base/encryption/key-source.ts';
import { isCopysetError } from '../../base/errors.ts';
import { describeKeys, isMasterKey } from '../../contracts/admin/backup-service.ts';
import { type VersionRecord, versionCodec } from '../../store/catalog/records/version.ts';
import type { KeySources } from '../../store/object/context.ts';
import { openContentKey } from '../../store/object/encryption/content-keys.ts';

const encryptionDecoder = versionCodec.only('encryption');

/** Returns undefined if the store needs no key to read the object. */
export function keyOf(encryption: VersionRecord['encryption']): string | undefined {
  if (encryption?.serviceKeyId === undefined) return encryption?.masterKeyId;
  return `${keyNameOf(encryption.kmsKeyId)}:${/:(v\d+):/.exec(encryption.serviceKeyId)?.[1] ?? 'v1'}`;
}

/**
 * A set of keys. A key service retires old versions first, so only the oldest version of each of its keys is listed.
 */
export class NeededKeys {
  readonly #oldest = new Map<string, string>();

  constructor(keys: Iterable<string> = []) {
    for (const key of keys) this.add(key);
  }

  add(key: string | undefined): void {
    if (key === undefined) return;
    const [name = key] = key.split(':');
    const versionOf = (each: string) => Number(each.split(':v')[1]);
    const known = this.#oldest.get(name);
    if (known === undefined || versionOf(key) < versionOf(known)) this.#oldest.set(name, key);
  }

  /** `value` is the encoded record of a version. */
  addVersion(value: Uint8Array): void {
    this.add(keyOf(encryptionDecoder.decode(value).encryption));
  }

  get list(): string[] {
    return [...this.#oldest.values()].sort();
  }
}

/** Finds out whether versions can be decrypted. It tries each key once, with the first version that needs it. */
export class KeyCheck {
  /** For each key that cannot be used, the reason. */
  readonly missing = new Map<string, string>();
  readonly #tried = new Map<string, Promise<void>>();
  readonly #keys: KeySources | undefined;
  readonly #options: CallOptions;

  constructor(keys: KeySources | undefined, options: CallOptions) {
    this.#keys = keys;
    this.#options = options;
  }

  /** Resolves with the key that the version needs, if that key cannot be used. */
  async findMissing({ encryption }: Pick<VersionRecord, 'encryption'>): Promise<string | undefined> {
    const key = keyOf(encryption);
    if (key === undefined) return undefined;
    await this.#tried.getOrInsertComputed(key, () => this.#try(key, encryption));
    return this.missing.has(key) ? key : undefined;
  }

  async #try(key: string, encryption: VersionRecord['encryption']): Promise<void> {
    try {
      // The ring remembers a key that was removed from its file, but the next start of the server would not.
      if (isMasterKey(key)) await this.#keys?.ring?.reread();
      await openContentKey({ keys: this.#keys }, encryption, this.#options);
    } catch (error) {
      if (!isCopysetError(error, 'key.unavailable', 'request.invalid', 'access.denied', 'format.damaged')) throw error;
      this.missing.set(key, error.message);
    }
  }

  /** Names the keys that cannot be used, with the reason for the first of them. */
  describeMissing(): string {
    const [reason] = this.missing.values();
    return `${describeKeys([...this.missing.keys()])} (${reason})`;
  }
}
