/** Receives one block, plain or as a difference, in as many answers as it takes. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { currentTeam } from '../../../base/async/current-team.ts';
import { Steps } from '../../../base/async/steps.ts';
import { hasName } from '../../../base/block-name.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { differenceSize, sizeFieldBytes, unavailableSize, type WantedBlock } from '../protocol/messages.ts';
import type { AnswerReader } from './answer-reader.ts';
import { type Base, isValidBase, readBase } from './differences/base.ts';
import { decodeUnit, unitBytes } from './differences/codec.ts';

/** A link that breaks this often within one unit may never deliver it. Plain bytes continue where they stopped. */
const maxTriesPerUnit = 3;

export type ReceiveOptions = CallOptions & {
  readonly clock: Clock;
  /** Called for each block that was rebuilt and verified, with the bytes by which its difference was smaller. */
  readonly onSaved?: ((bytes: number) => void) | undefined;
};

export class Transfer {
  /** The result has the bytes from `wanted.from` to the end of the block. */
  readonly result = Promise.withResolvers<Uint8Array>();
  /** The size of the result, or its limit if the block's size is not known. */
  readonly maxBytes: number;
  /** One request can carry the blocks of several teams. */
  readonly team = currentTeam();
  readonly #wanted: WantedBlock;
  #base: Base | undefined;
  #content: Uint8Array | undefined;
  #received = 0;
  /** Whether a part of the content has come in a difference. */
  #isRebuilt = false;
  #savedBytes = 0;
  #unitTries = 0;

  /** Only the transfer of a whole block may have a base. */
  constructor(wanted: Omit<WantedBlock, 'base'>, maxBytes: number, base: Base | undefined) {
    this.maxBytes = maxBytes;
    this.#wanted = wanted;
    this.#base = base && isValidBase(base.ranges, wanted.bytes) ? base : undefined;
  }

  /** The request for the bytes that are still missing. */
  get request(): WantedBlock {
    const base = this.#unitTries < maxTriesPerUnit ? this.#base?.ranges : undefined;
    return { ...this.#wanted, from: this.#wanted.from + this.#received, base };
  }

  get hasBase(): boolean {
    return this.#base !== undefined;
  }

  /** Forgets the base, and all bytes that may depend on it. */
  dropBase(): void {
    if (this.#isRebuilt) this.#received = 0;
    this.#base = undefined;
    this.#isRebuilt = false;
  }

  /** Reads this block's part of an answer, and settles the result. If it rejects, the block can be requested again. */
  async receive(answer: AnswerReader, options: ReceiveOptions): Promise<void> {
    const { name } = this.#wanted;
    const size = await answer.readSize();
    if (size === unavailableSize)
      return this.result.reject(new CopysetError('block.unavailable', `site ${answer.site} cannot read block ${name}`));
    const content = await (size === differenceSize ? this.#readUnits(answer, options) : this.#readPlain(answer, size));
    if (this.#isRebuilt) {
      if (!hasName([content], name)) throw answer.malformed(`a wrong difference for ${name}`);
      options.onSaved?.(Math.max(0, this.#savedBytes));
    }
    this.result.resolve(content);
  }

  async #readPlain(answer: AnswerReader, size: number): Promise<Uint8Array> {
    const { name, bytes, from } = this.#wanted;
    const expected = bytes ?? this.#content?.byteLength ?? Math.min(size, this.maxBytes);
    if (size !== expected) throw answer.malformed(`${size} bytes for block ${name}`);
    this.#content ??= Buffer.allocUnsafeSlow(size - from);
    while (this.#received < this.#content.byteLength)
      this.#received += await answer.readSome(this.#content.subarray(this.#received));
    return this.#content;
  }

  async #readUnits(answer: AnswerReader, { clock, signal }: ReceiveOptions): Promise<Uint8Array> {
    const base = this.request.base && this.#base;
    if (base === undefined) throw answer.malformed('a difference that was not requested');
    const { maxBytes: of } = this;
    this.#content ??= Buffer.allocUnsafeSlow(of);
    this.#isRebuilt = true;
    const steps = new Steps(clock);
    while (this.#received < of) {
      this.#unitTries += 1;
      const unit = { from: this.#received, to: Math.min(of, this.#received + unitBytes), of };
      const bytes = unit.to - unit.from;
      const frameBytes = await answer.readSize();
      if (frameBytes > bytes) throw answer.malformed(`a frame of ${frameBytes} bytes for a unit of ${bytes}`);
      const sent = await answer.read(frameBytes || bytes);
      const similar = frameBytes === 0 ? undefined : await readBase(base, unit, { signal });
      if (steps.isPauseDue()) await steps.pause({ signal });
      const content = frameBytes === 0 ? sent : await rebuild(sent, similar);
      this.#content.set(content, unit.from);
      this.#received = unit.to;
      this.#savedBytes += bytes - sent.byteLength - sizeFieldBytes;
      this.#unitTries = 0;
    }
    return this.#content;
  }
}

function rebuild(frame: Uint8Array, base: Uint8Array | undefined): Promise<Uint8Array> {
  if (base === undefined) throw new CopysetError('block.missing', 'the base of a difference is gone');
  return decodeUnit(frame, base);
}
