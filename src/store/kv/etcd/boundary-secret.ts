/**
 * Keeps the secret that stops tenants from choosing keys that are all boundaries, or none (windows.ts). It is created
 * before a store's first commit. Like the boundaries it is only a hint, so it is not verified.
 */
import { CopysetError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import type { Page, Read } from './answers.ts';
import { commitError, type EtcdClient } from './client.ts';
import { putOf, unchangedSince } from './transaction.ts';

export const secretBytes = 16;

export class BoundarySecret {
  readonly #client: EtcdClient;
  readonly #random: Random;
  #establishing: Promise<void> | undefined;

  constructor(client: EtcdClient, random: Random) {
    this.#client = client;
    this.#random = random;
  }

  /** Reads the secret along with other hints, so that all clients agree again after a damaged one was replaced. */
  async readWith(reads: readonly Read[]): Promise<Page[]> {
    const { space } = this.#client.options;
    const [own, ...pages] = await this.#client.readHints([{ key: space.secretKey }, ...reads]);
    const stored = own?.records[0];
    if (stored !== undefined) space.secret = Uint8Array.from(stored.value.subarray(0, secretBytes));
    return pages;
  }

  /** Reads or creates the secret. It fails with the same errors as the commit that waits for it. */
  establish(): Promise<void> {
    this.#establishing ??= this.#establish().catch((error: unknown) => {
      this.#establishing = undefined;
      throw commitError(error);
    });
    return this.#establishing;
  }

  async #establish(): Promise<void> {
    const { space } = this.#client.options;
    await this.readWith([]);
    if (space.secret !== undefined) return;
    const success = [putOf(space.secretKey, this.#random.bytes(secretBytes))];
    await this.#client.write({ compare: [unchangedSince(space.secretKey, 0)], success }, {});
    await this.readWith([]);
    if (space.secret === undefined)
      throw new CopysetError('kv.unreachable', 'etcd lacks a record that was just written');
  }
}
