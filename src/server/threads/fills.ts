/**
 * Connects the main thread to the filler of a body that arrives in another thread (store/object/fill/contract.ts).
 *
 * Each block takes a `fill`, and a `filled` or `unfilled` in reply. In between, the filler may report that its client
 * is `slow`. The main thread can then ask it to `shorten` the block, but frees memory only when it gets `shortened`.
 *
 * The main thread never stops waiting for a reply, because the filler may write to the block's memory until then. An
 * abort reaches the filler in its own thread. If that thread ends, `fail` takes the place of the reply.
 */

import { present } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import type { CopysetError } from '../../base/errors.ts';
import { systemRandom } from '../../base/random.ts';
import { currentParty, runForTeam } from '../../base/teams/current-team.ts';
import { BodyFiller } from '../../store/object/fill/body-filler.ts';
import type {
  BlockSpace,
  Filled,
  Filler,
  FillListener,
  FillRule,
  RemoteBody,
} from '../../store/object/fill/contract.ts';
import type { Body } from '../../store/object/store.ts';
import { deserializeError, type FillOrder, type FillReport, type Sender, serializeError } from './messages.ts';

/** The main thread's end. */
export class RemoteFiller implements RemoteBody, Filler {
  readonly declaredBytes: number | undefined;
  readonly #id: number;
  readonly #outbox: Sender<FillOrder>;
  #unsentRule: FillRule | undefined;
  #filling: { readonly reply: PromiseWithResolvers<Filled>; readonly listener: FillListener } | undefined;
  #failure: CopysetError | undefined;

  constructor(id: number, declaredBytes: number | undefined, outbox: Sender<FillOrder>) {
    this.#id = id;
    this.declaredBytes = declaredBytes;
    this.#outbox = outbox;
  }

  startFiller(rule: FillRule): Filler {
    this.#unsentRule = rule;
    return this;
  }

  fill(space: BlockSpace, listener: FillListener): Promise<Filled> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    this.#outbox.add({ kind: 'fill', id: this.#id, space, rule: this.#unsentRule });
    this.#unsentRule = undefined;
    this.#filling = { reply: Promise.withResolvers(), listener };
    return this.#filling.reply.promise;
  }

  shorten(): void {
    this.#outbox.add({ kind: 'shorten', id: this.#id });
  }

  take(report: FillReport): void {
    const { reply, listener } = present(this.#filling, 'the block that is being filled');
    if (report.kind === 'slow') listener.onSlow();
    else if (report.kind === 'shortened') listener.onShortened(report.bytes);
    else if (report.kind === 'filled') reply.resolve(report.filled);
    else reply.reject(deserializeError(report.error));
  }

  /** Call this only after the other thread has exited. */
  fail(reason: CopysetError): void {
    this.#failure = reason;
    this.#filling?.reply.reject(reason);
  }
}

type ServedFillerDependencies = CallOptions & {
  readonly id: number;
  readonly outbox: Sender<FillReport>;
  readonly clock: Clock;
};

/** The end in the thread that has the body. */
export class ServedFiller implements FillListener {
  readonly #body: Body;
  readonly #deps: ServedFillerDependencies;
  readonly #team = currentParty();
  #filler: BodyFiller | undefined;

  constructor(body: Body, deps: ServedFillerDependencies) {
    this.#body = body;
    this.#deps = deps;
  }

  take(order: FillOrder): void {
    if (order.kind === 'shorten') this.#filler?.shorten();
    else void runForTeam(this.#team, () => this.#fill(order));
  }

  onSlow(): void {
    this.#deps.outbox.add({ kind: 'slow', id: this.#deps.id });
  }

  onShortened(bytes: number): void {
    this.#deps.outbox.add({ kind: 'shortened', id: this.#deps.id, bytes });
  }

  /** Call this when the store's call has ended. */
  close(): Promise<void> | void {
    return this.#filler?.close();
  }

  async #fill({ space, rule }: Extract<FillOrder, { kind: 'fill' }>): Promise<void> {
    const { id, outbox, clock, signal } = this.#deps;
    try {
      this.#filler ??= new BodyFiller(this.#body, present(rule, 'the rule'), { clock, random: systemRandom, signal });
      const filled = withOwnMemory(await this.#filler.fill(space, this));
      const payload = filled.block?.payload;
      outbox.add({ kind: 'filled', id, filled }, payload && [payload.buffer as ArrayBuffer]);
    } catch (error) {
      outbox.add({ kind: 'unfilled', id, error: serializeError(error) });
    }
  }
}

/** Small buffers are parts of a pool, all of which a message would copy. */
function withOwnMemory(filled: Filled): Filled {
  const { block } = filled;
  if (block === undefined) return filled;
  const own = (bytes: Uint8Array) => (bytes.byteLength === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes));
  return { ...filled, block: { ...block, table: own(block.table), payload: block.payload && own(block.payload) } };
}
