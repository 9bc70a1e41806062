/**
 * The local key ring. Each of its keys is derived from a master key and a name, so the master key file is all that a
 * further node, another site or a restored store needs. The ring follows changes of that file without a restart.
 */
import type { Clock } from '../clock.ts';
import { memoize } from '../collections/memoize.ts';
import { CopysetError, toCopysetError } from '../errors.ts';
import { cmd } from '../shell.ts';
import { deriveKey } from './cipher.ts';
import { defaultKeyName, type KeySource, noSuchKey, type WrappingKey } from './key-source.ts';
import { currentKey, type MasterKey, type MasterKeys } from './master-keys.ts';

/** New objects get a new master key at most this long after the file has changed. */
const rereadMs = 1_000;

export class KeyRing implements KeySource {
  readonly #read: () => Promise<MasterKeys>;
  readonly #clock: Clock;
  #last: { readonly file: MasterKeys; readonly atMs: number } | undefined;

  /** `read` reads the master key file. */
  constructor(read: () => Promise<MasterKeys>, clock: Clock) {
    this.#read = read;
    this.#clock = clock;
  }

  /** Fails while the file is unreadable, because a key that exists only in memory would be lost with the process. */
  async current(name: string): Promise<WrappingKey> {
    const has = ({ names }: MasterKeys) => name === defaultKeyName || names.includes(name);
    const recent = await this.recent();
    const file = has(recent) ? recent : await this.reread();
    if (!has(file))
      throw noSuchKey(`There is no key named ${name}; ${cmd`copyset encryption create-key ${name}`} creates it`);
    const master = currentKey(file);
    return { id: master.id, key: keyOf(master, name) };
  }

  /** Another node may have noticed a rotation first, so the file is read again before an id counts as unknown. */
  async find(name: string, id: string): Promise<Uint8Array> {
    const among = (file: MasterKeys | undefined) => file?.keys.find((key) => key.id === id);
    const master = among(this.#last?.file) ?? among(await this.reread());
    if (master === undefined) throw new CopysetError('key.unavailable', `the master key file lacks master key ${id}`);
    return keyOf(master, name);
  }

  /** Returns what the file contained a moment ago. Rejects with `key.unavailable` if it cannot be read. */
  async recent(): Promise<MasterKeys> {
    const last = this.#last;
    return last !== undefined && this.#clock.monotonicMs() - last.atMs < rereadMs ? last.file : await this.reread();
  }

  async reread(): Promise<MasterKeys> {
    const atMs = this.#clock.monotonicMs();
    const file = await this.#read().catch((cause: unknown) => {
      throw new CopysetError('key.unavailable', toCopysetError(cause).message, { cause });
    });
    if (atMs >= (this.#last?.atMs ?? atMs)) this.#last = { file, atMs };
    return file;
  }
}

const derivedFrom = memoize<MasterKey, Map<string, Uint8Array>>(() => new Map());

function keyOf(master: MasterKey, name: string): Uint8Array {
  return derivedFrom(master).getOrInsertComputed(name, () => deriveKey(master.secret, `copyset key ring v1 ${name}`));
}
