/**
 * The filler of a body that arrives in this thread; contract.ts describes it. It is the sink of the body's source, so
 * it copies arriving bytes straight into the block, and hashes a slice as soon as that is complete.
 */
import { assert, present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Computation } from '../../../base/async/computation.ts';
import { Steps } from '../../../base/async/steps.ts';
import { alignUp } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { ChunkEncryptor } from '../../../base/encryption/chunks.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import { type ByteSink, type ByteSource, byteSourceOf } from '../../../base/streams/byte-source.ts';
import { HeaderWatcher } from '../../../contracts/checkpoints/safetensors/header-watcher.ts';
import { computeParity } from '../../replica/coded/parity.ts';
import type { Body } from '../store.ts';
import { BlockEncryptor } from './block-encryptor.ts';
import { includesParity, parityIn } from './block-space.ts';
import { BodyDigests } from './body-digests.ts';
import type { BlockSpace, Filled, FilledBlock, Filler, FillListener, FillRule } from './contract.ts';
import { OpenBlock, sliceBytes } from './open-block.ts';
import { stalledBytes, type WatchedUpload, watchUpload } from './slow-uploads.ts';

/** Up to this much at the end of a block is hashed without asking for the team's time. */
const smallRestBytes = 16 * 1024;

type FillerOptions = CallOptions & { readonly clock: Clock; readonly random: Random };

/** The state of one call of `fill`. */
type Filling = {
  readonly block: OpenBlock;
  readonly listener: FillListener;
  sections?: Filled['sections'];
  /** Set when the client has been slow. */
  unitBytes?: number;
};

export class BodyFiller implements Filler, ByteSink, WatchedUpload {
  receivedBytes = 0;
  readonly #declaredBytes: number | undefined;
  readonly #source: ByteSource;
  readonly #rule: FillRule;
  readonly #options: FillerOptions;
  readonly #digests: BodyDigests;
  readonly #encryptor: BlockEncryptor | undefined;
  readonly #header: HeaderWatcher | undefined;
  #filling: Filling | undefined;
  #hasEnded = false;

  constructor(body: Body, rule: FillRule, options: FillerOptions) {
    const { stream, largeTensorBytes, fileBytes = body.declaredBytes } = rule;
    this.#declaredBytes = body.declaredBytes;
    this.#source = byteSourceOf(body.buffers);
    this.#rule = rule;
    this.#options = options;
    this.#digests = new BodyDigests(body, rule);
    this.#encryptor =
      stream && new BlockEncryptor(new ChunkEncryptor(stream, options.random), (plain) => this.#digests.update(plain));
    if (largeTensorBytes !== undefined) this.#header = HeaderWatcher.start(largeTensorBytes, fileBytes);
  }

  async fill(space: BlockSpace, listener: FillListener): Promise<Filled> {
    assert(this.#filling === undefined, 'a body fills one block at a time');
    const block = new OpenBlock(space);
    const filling: Filling = { block, listener };
    this.#filling = filling;
    try {
      if (this.receivedBytes === 0) await this.#digests.start();
      await this.#receive(block);
      this.#filling = undefined;
      const steps = block.unhashedBytes > smallRestBytes ? new Steps(this.#options.clock) : undefined;
      if (steps?.isPauseDue()) await steps.pause(this.#options);
      if (this.#encryptor === undefined) this.#digests.update(block.nextSlice());
      const hashing = this.#digests.catchUp();
      if (hashing !== undefined) await this.#inSteps(hashing);
    } finally {
      this.#filling = undefined;
      this.#digests.leaveBlock();
    }
    const filled = block.filledBytes === 0 ? undefined : block.finish();
    if (filled !== undefined) this.#digests.addBlock(filled);
    const end = this.#hasEnded && !this.#encryptor?.hasOverflow ? await this.#digests.finish() : undefined;
    const needsParity = filled !== undefined && includesParity(this.#rule.classId, filled.bytes);
    const fragmentTables = needsParity ? await this.#computeParity(space, filled) : undefined;
    return { block: filled, fragmentTables, receivedBytes: this.receivedBytes, sections: filling.sections, end };
  }

  get wantedBytes(): number {
    if (this.#filling === undefined) return 0;
    // The end of the body is awaited with its last block, which saves a round trip.
    if (this.receivedBytes === this.#declaredBytes) return 1;
    const { freeBytes } = this.#filling.block;
    return Math.min(freeBytes, this.#encryptor?.wantedBytes ?? sliceBytes, this.#header?.wantedBytes ?? sliceBytes);
  }

  write(bytes: Uint8Array): void {
    assert(bytes.byteLength <= this.wantedBytes, 'a source writes only what its sink wants');
    const filling = present(this.#filling, 'the open block');
    const { block } = filling;
    this.receivedBytes += bytes.byteLength;
    if (this.receivedBytes > (this.#declaredBytes ?? Infinity))
      throw wrongLength(`the body has more than the declared ${this.#declaredBytes} bytes`);
    block.append(bytes);
    this.#encryptor?.notePlain(block, bytes.byteLength);
    this.#watchHeader(filling, bytes);
    if (block.unhashedBytes - (this.#encryptor?.plainBytes ?? 0) < sliceBytes) return;
    if (this.#encryptor === undefined) this.#digests.update(block.nextSlice());
    block.hashSlice();
  }

  get waitsForServer(): boolean {
    return this.#source.waitsForServer === true;
  }

  noteSlow(unitBytes: number): void {
    const filling = present(this.#filling, 'the open block');
    filling.unitBytes = unitBytes;
    if (shorterEnd(filling) !== undefined) filling.listener.onSlow();
  }

  shorten(): void {
    const filling = this.#filling;
    const bytes = filling && shorterEnd(filling);
    if (filling === undefined || bytes === undefined) return;
    filling.block.maxBytes = bytes;
    // The copy of a header is outside the budget, so it must not outgrow the reserved block.
    this.#header?.limitTo(stalledBytes);
    filling.listener.onShortened(bytes);
  }

  close(): Promise<void> | void {
    return this.#source.close?.();
  }

  /** Receives until the block is full or the body has ended. */
  async #receive(block: OpenBlock): Promise<void> {
    const { clock } = this.#options;
    using _ = block.maxBytes > stalledBytes ? watchUpload(clock, this) : undefined;
    this.#encryptor?.beginBlock(block);
    if (!this.#hasEnded && this.wantedBytes > 0)
      this.#hasEnded = (await this.#source.receive(this, this.#options)) === 'ended';
    if (!this.#hasEnded) return;
    if (this.receivedBytes === 0 && (this.#declaredBytes ?? 0) > 0) throw missingBody();
    if (this.receivedBytes < (this.#declaredBytes ?? 0))
      throw wrongLength(`the body ended after ${this.receivedBytes} of ${this.#declaredBytes} bytes`);
    this.#encryptor?.endBody(block);
  }

  /** This is a second pass, because the fragments depend on the final size of the block. */
  #computeParity({ memory }: BlockSpace, { bytes, table }: FilledBlock): Promise<Uint8Array> {
    assert(memory !== undefined, 'a large block has shared memory');
    const payload = [memory.subarray(0, bytes)];
    return this.#inSteps(computeParity(this.#rule.classId, { payload, table }, parityIn(memory, bytes)));
  }

  async #inSteps<T>(computation: Computation<T>): Promise<T> {
    const steps = new Steps(this.#options.clock, { isLong: true });
    for (;;) {
      if (steps.isPauseDue()) await steps.pause(this.#options);
      const next = computation.next();
      if (next.done === true) return next.value;
    }
  }

  /** `wantedBytes` ensures that no piece goes beyond the header, so the block can end exactly there. */
  #watchHeader(filling: Filling, bytes: Uint8Array): void {
    if (this.#header?.wantedBytes === undefined) return;
    const sections = this.#header.watch(bytes);
    if (sections !== undefined) filling.block.maxBytes = filling.block.filledBytes;
    filling.sections = sections;
  }
}

/** Returns where the block of a slow client could end, or undefined if that would free nothing. */
function shorterEnd({ block, unitBytes }: Filling): number | undefined {
  const bytes = unitBytes === undefined ? Infinity : alignUp(block.filledBytes + 1, unitBytes);
  return bytes < block.maxBytes ? bytes : undefined;
}

/**
 * After a lost connection, aiohttp repeats a PUT with a body that it has already used up. The S3 clients above it
 * rewind the body and try again after a 503, but give up after IncompleteBody.
 */
function missingBody(): CopysetError {
  const details = { reason: 'incomplete-body', s3: 'ServiceUnavailable' };
  return new CopysetError('request.invalid', 'the request has declared a body, but has none; send it again', {
    details,
  });
}

function wrongLength(problem: string): CopysetError {
  return new CopysetError('request.invalid', problem, { details: { reason: 'incomplete-body' } });
}
