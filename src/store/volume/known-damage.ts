/**
 * The one place where a finding of damage ends the trust in a copy. Code that finds damage calls `reportDamage`, also
 * from another node. Until the copy is written again, deleted, or read completely and found intact:
 *
 * - It is not sent with `sendfile`, and other nodes do not read it directly from a storage engine.
 * - A put writes it again, instead of answering `present`.
 * - `stat` and `list` show it with `isDamaged`.
 * - Its chunks can still be read, because readers verify them. That does not hold for a copy that `isWrong`.
 *
 * Findings are only in memory. When a volume opens, they are recalled from the repair queue.
 */

import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { give } from '../../base/memory/block-memory.ts';
import { addressKey, type BlockAddress } from '../../contracts/storage/block-address.ts';
import type { PageCache } from './page-cache.ts';
import { findDamage, wrongBytes } from './stored-form.ts';
import type { BlockStat, DamageFinding, Volume } from './volume.ts';
import { wrapVolume } from './wrap-volume.ts';

const maxFindings = 65_536;

/** The findings about one volume. A driver can report some while it opens, so they exist before the volume does. */
export class KnownDamage {
  readonly #findings = new BoundedMap<string, DamageFinding>(maxFindings);
  /** The number of copies that were reported so far. */
  #reported = 0;
  #replacements = 0;

  report(address: BlockAddress, finding: DamageFinding = {}): void {
    const known = this.#find(address);
    if (known === undefined) this.#reported += 1;
    if (known?.isWrong !== true) this.#findings.set(addressKey(address), finding);
  }

  watch(volume: Volume): Volume {
    const locate = volume.locate?.bind(volume);
    const hasCopies = volume.hasCopies?.bind(volume);
    const flag = (stat: BlockStat): BlockStat => (this.#find(stat.address) ? { ...stat, isDamaged: true } : stat);
    return wrapVolume(volume, {
      reportDamage: (address, finding) => this.report(address, finding),
      pageCache: volume.pageCache && this.#guard(volume.pageCache),
      put: async (block, options) => {
        const replace = options?.replace === true || this.#find(block.address) !== undefined;
        const result = await volume.put(block, replace ? { signal: options?.signal, replace } : options);
        if (replace) this.#forget(block.address);
        return result;
      },
      read: (...request) => this.#read(volume, ...request),
      locate: locate && (async (address, ...rest) => (this.#find(address) ? undefined : locate(address, ...rest))),
      stat: (address, options) => volume.stat(address, options).then((stat) => stat && flag(stat)),
      hasCopies:
        hasCopies &&
        (async (addresses, options) => {
          const answers = await hasCopies(addresses, options);
          return addresses.map((address, at) => answers[at] === true && this.#find(address) === undefined);
        }),
      list: async (query, options) => (await volume.list(query, options)).map(flag),
      delete: async (address, options) => {
        const isDeleted = await volume.delete(address, options);
        if (isDeleted && this.#find(address)) this.#forget(address);
        return isDeleted;
      },
    });
  }

  #find(address: BlockAddress): DamageFinding | undefined {
    return this.#findings.size === 0 ? undefined : this.#findings.get(addressKey(address));
  }

  #forget(address: BlockAddress): void {
    this.#findings.delete(addressKey(address));
    this.#replacements += 1;
  }

  async #read(volume: Volume, ...[address, range, options]: Parameters<Volume['read']>): Promise<Uint8Array> {
    const [finding, replacements] = [this.#find(address), this.#replacements];
    const stored = await volume.read(address, range, options).catch((error: unknown) => {
      // After a replacement, the error may be about the previous copy.
      if (isCopysetError(error, 'block.damaged') && replacements === this.#replacements) this.report(address);
      throw error;
    });
    if (finding === undefined) return stored;
    // A fragment alone cannot be compared with the block's name.
    const canRefute = range === undefined && !(finding.isWrong === true && address.fragment > 0);
    if (canRefute && findDamage(stored, { address, volumeId: volume.id }) === undefined) {
      if (this.#find(address) === finding) this.#findings.delete(addressKey(address));
    } else if (finding.isWrong === true) {
      give(stored);
      throw new CopysetError('block.damaged', `block ${address.name} on volume ${volume.id}: ${wrongBytes}`);
    }
    return stored;
  }

  /** A finding changes the places of all copies, because the read that made it may have cached bad neighbors too. */
  #guard(cache: PageCache): PageCache {
    const isTrusted = (address: BlockAddress) => this.#find(address) === undefined;
    return {
      load: async (address, range, options) =>
        isTrusted(address) && (await cache.load?.(address, range, options)) === true,
      placeOf: (address) => {
        const place = isTrusted(address) ? cache.placeOf(address) : undefined;
        return place && `${this.#reported}:${place}`;
      },
      fileRange: (address, ...rest) => (isTrusted(address) ? cache.fileRange(address, ...rest) : undefined),
      readNow: (address, from, into) => this.#find(address)?.isWrong !== true && cache.readNow(address, from, into),
    };
  }
}
