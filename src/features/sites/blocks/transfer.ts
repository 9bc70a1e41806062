/** Puts one block together from the pieces that its requests bring: all of it, ranges, or units of a difference. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { Steps } from '../../../base/async/steps.ts';
import { asBuffer, copyInto } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { giveAtEnd } from '../../../base/memory/block-memory.ts';
import type { Arrival } from '../../../store/rpc/blocks/arrival-checksums.ts';
import type { WantedBlock } from '../protocol/messages.ts';
import { differenceSize, malformed, maxManifestBytes, sizeFieldBytes, unavailableSize } from './answer.ts';
import { type Base, isValidBase, readBase } from './differences/base.ts';
import { decodeUnit, unitBytes } from './differences/codec.ts';
import type { ReceivedPiece } from './lane.ts';

/** `content` has the bytes from the wanted offset on, and may be in block memory. It is not verified. */
export type Received = {
  readonly content: Uint8Array;
  readonly arrival?: Arrival | undefined;
  /** The bytes by which differences were smaller than the content. It is undefined if none has come. */
  readonly savedBytes?: number | undefined;
};

type TransferOptions = CallOptions & { readonly site: string; readonly clock: Clock };

/** A difference has at least one whole unit, so a request is plain after this many failures in a row. */
const maxTriesPerUnit = 3;

export class Transfer {
  readonly #wanted: WantedBlock;
  readonly #base: Base | undefined;
  readonly #options: TransferOptions;
  #content: Uint8Array | undefined;
  #received = 0;
  #savedBytes: number | undefined;
  /** The number of requests since the last piece. */
  #tries = 0;

  /** Only the transfer of a whole block may have a base. */
  constructor(wanted: WantedBlock, base: Base | undefined, options: TransferOptions) {
    this.#wanted = wanted;
    this.#base = base && isValidBase(base.ranges, wanted.bytes) ? base : undefined;
    this.#options = options;
  }

  /** Returns the request for the next bytes. */
  nextRequest({ maxBytes, mayUseBase }: { readonly maxBytes: number; readonly mayUseBase: boolean }): WantedBlock {
    const from = this.#wanted.from + this.#received;
    this.#tries += 1;
    const base = mayUseBase ? this.#base?.ranges : undefined;
    if (base === undefined) return { ...this.#wanted, from, maxBytes };
    if (from % unitBytes === 0 && this.#tries <= maxTriesPerUnit) return { ...this.#wanted, from, maxBytes, base };
    // A difference can continue at the next unit.
    return { ...this.#wanted, from, maxBytes: Math.min(maxBytes, unitBytes - (from % unitBytes)) };
  }

  /** Takes the answer to `request`, and with it the memory of the body. Resolves with undefined if more is due. */
  async add(request: WantedBlock, { size, body, arrival }: ReceivedPiece): Promise<Received | undefined> {
    const { site } = this.#options;
    const { name, bytes = this.#content?.byteLength ?? Math.min(size, maxManifestBytes), from } = this.#wanted;
    if (size === bytes && this.#received === 0 && body.byteLength === bytes - from) return { content: body, arrival };
    using _ = giveAtEnd([body]);
    if (size === unavailableSize) throw new CopysetError('block.unavailable', `site ${site} cannot read block ${name}`);
    if (body.byteLength === 0) throw malformed(site, `no bytes of block ${name}`);
    this.#tries = 0;
    this.#content ??= Buffer.allocUnsafeSlow(bytes - from);
    const content = this.#content;
    if (size === differenceSize && request.base !== undefined) await this.#addUnits(content, body);
    else if (size === bytes && this.#received + body.byteLength <= content.byteLength) this.#append(content, body);
    else throw malformed(site, `${body.byteLength} of ${size} bytes for block ${name}`);
    return this.#received < content.byteLength ? undefined : { content, savedBytes: this.#savedBytes };
  }

  #append(content: Uint8Array, bytes: Uint8Array): void {
    copyInto(content, bytes, this.#received);
    this.#received += bytes.byteLength;
  }

  async #addUnits(content: Uint8Array, body: Uint8Array): Promise<void> {
    const { site, clock, signal } = this.#options;
    const of = content.byteLength;
    const steps = new Steps(clock);
    for (let at = 0; at < body.byteLength;) {
      const unit = { from: this.#received, to: Math.min(of, this.#received + unitBytes), of };
      const bytes = unit.to - unit.from;
      const frameBytes = at + sizeFieldBytes <= body.byteLength ? asBuffer(body).readUInt32BE(at) : Infinity;
      const end = at + sizeFieldBytes + (frameBytes || bytes);
      if (bytes === 0 || frameBytes > bytes || end > body.byteLength) throw malformed(site, 'a malformed difference');
      const sent = body.subarray(at + sizeFieldBytes, end);
      const similar = frameBytes === 0 ? undefined : await readBase(this.#base as Base, unit, { signal });
      if (steps.isPauseDue()) await steps.pause({ signal });
      this.#append(content, frameBytes === 0 ? sent : await rebuild(sent, similar));
      this.#savedBytes = (this.#savedBytes ?? 0) + bytes - (end - at);
      at = end;
    }
  }
}

function rebuild(frame: Uint8Array, base: Uint8Array | undefined): Promise<Uint8Array> {
  if (base === undefined) throw new CopysetError('block.missing', 'the base of a difference is gone');
  return decodeUnit(frame, base);
}
