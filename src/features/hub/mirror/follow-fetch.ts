/**
 * Reads a file while it is being fetched: first from the parts of the fetch, and then from the object.
 *
 * - The last byte of the file comes only from the object, so no client gets the whole of a file that is not verified.
 * - Clients give up after ten seconds of silence, but the next part may take longer. So the reader stays a little
 *   behind the fetch, and sends one byte of that reserve whenever the fetch has no news.
 */

import type { BuffersBody } from '../../../api/s3/operation.ts';
import { KiB } from '../../../base/units.ts';
import { bodyFromPieces } from '../../../store/object/send/read-pieces.ts';
import type { ObjectReader } from '../../../store/object/store.ts';
import type { HubCall } from '../route.ts';
import { openFile } from '../routes/download.ts';
import { askMirror, fetchMetadata, type MirroredFile, type Progress } from './contract.ts';
import { fetchReplaced, keyOf, openPart } from './parts.ts';

/** At one byte every two seconds, the reserve lasts for more than an hour. */
const reserveBytes = 2 * KiB;

type Range = ObjectReader['range'];

/** Resolves when the first byte can be sent, so that a failure before that becomes an error response. */
export async function followFetch(call: HubCall, target: MirroredFile, range: Range): Promise<BuffersBody['reader']> {
  const follower = new Follower(call, target, range);
  const first = await follower.next();
  return bodyFromPieces(async function* (options) {
    for (let reader = first; ; reader = await follower.next()) {
      yield* reader.pieces(options);
      if (follower.isDone) return;
    }
  }, call.clock);
}

class Follower {
  readonly #call: HubCall;
  readonly #target: MirroredFile;
  readonly #to: number;
  #at: number;
  #progress: Progress | undefined;
  /** The bytes before this offset may be sent from the parts. */
  #limit = 0;
  /** The fetch whose unverified bytes the client has got. */
  #fetch: string | undefined;

  constructor(call: HubCall, target: MirroredFile, { from, to }: Range) {
    this.#call = call;
    this.#target = target;
    this.#at = from;
    this.#to = to;
  }

  get isDone(): boolean {
    return this.#at === this.#to;
  }

  /** Waits for the next bytes of the range. */
  async next(): Promise<ObjectReader> {
    for (;;) {
      const part = await this.#openPart();
      if (part !== undefined) return await this.#accept(part);
      const knownBytes = this.#progress?.bytes ?? 0;
      const state = await askMirror(this.#call, 'fetch', { ...this.#target, knownBytes });
      if (state === 'stored') return await this.#accept(await this.#openObject());
      this.#progress = state === 'waiting' ? undefined : state;
      const bytes = Math.min(this.#progress?.bytes ?? 0, this.#target.file.size - 1);
      const sign = this.#progress?.bytes === knownBytes ? Math.min(this.#at + 1, bytes) : 0;
      this.#limit = this.#to <= bytes ? this.#to : Math.max(bytes - reserveBytes, sign);
    }
  }

  async #openPart(): Promise<ObjectReader | undefined> {
    if (this.#progress === undefined || this.#at >= this.#limit) return undefined;
    const { id, starts } = this.#progress;
    const before = starts.findLastIndex((start) => start <= this.#at);
    const offset = starts[before] ?? 0;
    const range = { kind: 'from', first: this.#at - offset, last: this.#limit - offset - 1 } as const;
    return await openPart(this.#call.bucket, this.#target, { part: { id, number: before + 1 }, range });
  }

  async #openObject(): Promise<ObjectReader> {
    const range = this.isDone ? undefined : ({ kind: 'from', first: this.#at, last: this.#to - 1 } as const);
    const reader = await openFile(this.#call, { key: keyOf(this.#target), file: this.#target.file, range });
    if (reader === undefined) throw fetchReplaced(this.#target);
    return reader;
  }

  /** The hash of one fetch says nothing about the bytes of another one, so a response never mixes two. */
  async #accept(reader: ObjectReader): Promise<ObjectReader> {
    const fetch = reader.info.headers.metadata[fetchMetadata] ?? '';
    this.#fetch ??= fetch;
    if (fetch !== this.#fetch) {
      await reader.buffers[Symbol.asyncIterator]().return?.();
      throw fetchReplaced(this.#target);
    }
    this.#at += reader.range.to - reader.range.from;
    return reader;
  }
}
