/**
 * Recovers a whole block from fragments that may be missing, misplaced or wrong. Checksums do not prove that a fragment
 * is right, so only bytes that hash to the block's name are returned. The search ends at the first step that succeeds:
 *
 * 1. Read k fragments from the holders of their slots.
 * 2. Read the other slots too, and try every set of k.
 * 3. Read whatever any volume has under the block's name, and try again.
 * 4. Read what is left of the damaged fragments, and decode chunk by chunk (salvage.ts).
 */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { hex, utf8 } from '../../../base/bytes.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { crc32, sha256 } from '../../../base/hash/hash.ts';
import { give } from '../../../base/memory/block-memory.ts';
import type { ClassLayout } from '../../layout/layout.ts';
import type { ReadContext } from '../cached-copies.ts';
import type { StoredAt } from '../core/listed-block.ts';
import { type WantedSlot, wanted } from '../core/wanted.ts';
import { decodeByChunk, readDamaged } from '../salvage.ts';
import { withVolumeTimeout } from '../volume-registry.ts';
import { decodeBlock, type Fragment } from './codec.ts';
import { findFragments } from './find-fragments.ts';
import { type CodedBlock, codeOf } from './fragments.ts';
import { isReady, readTimed, slowSlots } from './slot-health.ts';

/** Trying all sets of 12+4 takes many seconds, so the same fragments are not tried again for this long. */
const retrySearchMs = 3_600_000;

type Answer = StoredAt & { readonly fragment?: Fragment; readonly error?: CopysetError };

export class BlockSearch implements Disposable {
  readonly slots: readonly WantedSlot[];
  /** What each place that was read has answered. */
  readonly answers: Answer[] = [];
  readonly #context: ReadContext;
  readonly #block: CodedBlock;
  readonly #call: CallOptions;
  /** The number of fragments at the last attempt to decode. */
  #tried = 0;

  constructor(context: ReadContext, layout: ClassLayout, { name, classId }: CodedBlock, { signal }: CallOptions) {
    this.slots = wanted(layout, name);
    this.#context = context;
    this.#block = { name, classId };
    this.#call = { signal };
  }

  /** Gives back the fragments that were read. The recovered block may consist of their memory. */
  [Symbol.dispose](): void {
    for (const { payload } of this.fragments) give(payload);
  }

  get fragments(): Fragment[] {
    return this.answers.flatMap(({ fragment }) => fragment ?? []);
  }

  /** Returns the pieces of the block. Rejects with `block.unavailable` or `format.unknown_version`. */
  async recover(): Promise<Uint8Array[]> {
    const steps = [
      () => this.#readSlots(codeOf(this.#block.classId).data),
      () => this.#readSlots(this.slots.length),
      () => this.#readEverywhere(),
    ];
    for (const step of steps) {
      await step();
      const pieces = await this.#decode();
      if (pieces !== undefined) return pieces;
    }
    const salvaged = await this.#salvage();
    if (salvaged === undefined) throw this.#unavailable();
    return salvaged;
  }

  async #salvage(): Promise<Uint8Array[] | undefined> {
    const places = this.answers.filter(({ error }) => error?.code === 'block.damaged');
    if (places.length === 0) return undefined;
    const { name, classId } = this.#block;
    const damaged = await readDamaged(this.#context, places, this.#call);
    return decodeByChunk(codeOf(classId), name, { intact: this.fragments, damaged }, this.#call);
  }

  /** Reads a fragment, unless this search has done so before. Rejects only if it is aborted. */
  async read(place: StoredAt): Promise<Answer> {
    const earlier = this.answers.find(
      ({ volume, address }) => volume === place.volume && address.fragment === place.address.fragment,
    );
    if (earlier !== undefined) return earlier;
    const answer = await this.#ask(place);
    this.answers.push(answer);
    return answer;
  }

  async #ask(place: StoredAt): Promise<Answer> {
    const { registry, clock } = this.#context;
    const volume = registry.volume(place.volume);
    if (volume === undefined || registry.isUnreadable(place.volume))
      return { ...place, error: new CopysetError('volume.gone', 'it is offline') };
    try {
      const sealed = await withVolumeTimeout(clock, this.#call, (call) =>
        readTimed(this.#context, volume, place.address, call),
      );
      const payload = sealed.payload[0] as Uint8Array;
      return { ...place, fragment: { index: place.address.fragment - 1, blockBytes: sealed.blockBytes, payload } };
    } catch (error) {
      throwIfAborted(this.#call.signal);
      throwIfBug(error);
      return { ...place, error: toCopysetError(error) };
    }
  }

  /** Reads slots in parallel, until `count` of them have given a fragment or none is left. */
  async #readSlots(count: number): Promise<void> {
    const known = new Set(this.fragments.map(({ index }) => index));
    const slow = slowSlots(this.#context, this.slots);
    const rankOf = (slot: WantedSlot) => (isReady(this.#context, slot) ? Number(slow.includes(slot)) : 2);
    const unread = this.slots.filter((_, index) => !known.has(index)).sort((one, other) => rankOf(one) - rankOf(other));
    const readOne = async () => {
      for (let slot = unread.shift(); slot !== undefined; slot = unread.shift()) {
        for (const volume of slot.holders) if ((await this.read({ volume, address: slot.address })).fragment) return;
      }
    };
    await Promise.all(Array.from({ length: count - known.size }, readOne));
  }

  async #readEverywhere(): Promise<void> {
    const { found } = await findFragments(this.#context, this.#block, this.#call);
    await Promise.all(found.map((place) => this.read(place)));
  }

  async #decode(): Promise<Uint8Array[] | undefined> {
    const { fragments } = this;
    if (fragments.length === this.#tried) return undefined;
    this.#tried = fragments.length;
    const { clock, coding } = this.#context;
    const code = codeOf(this.#block.classId);
    const failedAtMs = coding.failedSearches.size > 0 ? coding.failedSearches.get(this.#fingerprint()) : undefined;
    if (failedAtMs !== undefined && clock.monotonicMs() - failedAtMs < retrySearchMs) return undefined;
    const pieces = await decodeBlock(code, this.#block.name, fragments, this.#call);
    if (pieces === undefined && fragments.length > code.data)
      coding.failedSearches.set(this.#fingerprint(), clock.monotonicMs());
    return pieces;
  }

  #fingerprint(): string {
    const each = this.fragments.map(({ index, blockBytes, payload }) => `${index} ${blockBytes} ${crc32(payload)}`);
    return hex(sha256(utf8(`${this.#block.name} ${this.#block.classId} ${each.sort().join()}`)));
  }

  #unavailable(): CopysetError {
    const { name, classId } = this.#block;
    const failed = this.answers.filter(({ error }) => error !== undefined);
    const newer = failed.find(({ error }) => error?.code === 'format.unknown_version')?.error;
    if (newer !== undefined) return newer;
    const readable = new Set(this.fragments.map(({ index }) => index)).size;
    const needed = codeOf(classId).data;
    const problem =
      readable < needed
        ? `only ${readable} of the ${needed} fragments that block ${name} needs are available`
        : `no ${needed} of the ${readable} available fragments of block ${name} match its name`;
    const reasons = failed.map(({ volume, error }) => `${volume}: ${error?.message}`).join('; ');
    return new CopysetError('block.unavailable', reasons === '' ? problem : `${problem} (${reasons})`, {
      details: { block: name, volumes: [...new Set(this.slots.flatMap(({ holders }) => holders))] },
    });
  }
}
