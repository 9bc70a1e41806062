/**
 * One end of a TCP connection or a Unix socket, as the operating system has it. It goes on receiving while its process
 * is paused, and goes on sending after the process has ended. The times are the defaults of Linux and Node.js.
 */
import type { AddressInfo } from 'node:net';
import type { VirtualMachine } from '../machine.ts';
import { random } from '../random.ts';
import { after, nowMs, type ScheduledEvent, tester } from '../scheduler.ts';
import { ByteQueue } from './byte-queue.ts';
import { burstBytes, hasPower, minRetransmissionMs, passes, travelMs } from './links.ts';

/** The size of the buffer for each direction. It is small, so that writers of modest objects have to wait. */
const bufferBytes = 256 * 1024;
const retransmission = { firstMs: minRetransmissionMs, maxMs: 120_000, count: 15 };
const keepAlive = { intervalMs: 1000, count: 10 };

export class Endpoint {
  readonly machine: VirtualMachine;
  /** Undefined for a Unix socket. */
  address: AddressInfo | undefined;
  peer: Endpoint | undefined;
  readonly received = new ByteQueue();
  /** Whether nothing follows the bytes in `received`. */
  hasEnded = false;
  failure: 'ECONNRESET' | 'ETIMEDOUT' | undefined;
  /** Called, outside the process, when there may be something to read or buffer space to write to. */
  onChange: () => void = () => undefined;

  readonly #unsent = new ByteQueue();
  #isCaller = false;
  #isClosed = false;
  #fin: 'none' | 'due' | 'sent' = 'none';
  #flight: ScheduledEvent | undefined;
  #probe: ScheduledEvent | undefined;
  #heardAtMs = nowMs();

  constructor(machine: VirtualMachine) {
    this.machine = machine;
  }

  connectTo(callee: Endpoint): void {
    this.#isCaller = true;
    this.peer = callee;
    callee.peer = this;
    this.#transmit();
  }

  get availableBytes(): number {
    return Math.max(0, bufferBytes - this.#unsent.length);
  }

  /** The caller must not change the bytes afterwards. */
  send(bytes: Buffer): void {
    this.#unsent.push(bytes);
    this.#transmit();
  }

  read(maxBytes: number): Buffer {
    const bytes = this.received.take(maxBytes);
    if (this.peer !== undefined) this.peer.#transmit();
    return bytes;
  }

  endSending(): void {
    if (this.#fin === 'none') this.#fin = 'due';
    this.#transmit();
  }

  /** Closing with unread bytes causes a reset. Otherwise the peer still gets all that was sent. */
  close(): void {
    if (this.#isClosed) return;
    if (this.received.length > 0 || !hasPower(this.machine)) this.reset();
    this.#isClosed = true;
    this.#probe?.cancel();
    this.endSending();
  }

  /** A reset is sent only once. If it is lost, the peer's next packet causes another one. */
  reset(): void {
    const { peer } = this;
    this.#forget();
    this.read(Number.POSITIVE_INFINITY);
    if (peer === undefined || !this.#reaches(peer)) return;
    after(travelMs(this.machine, peer.machine), () => peer.#fail('ECONNRESET'), tester);
  }

  /** Probes the peer whenever it has been silent for this long. Zero turns that off. */
  setKeepAlive(idleMs: number): void {
    this.#probe?.cancel();
    if (idleMs > 0 && !this.#isClosed) this.#probe = after(idleMs, () => this.#sendProbe(idleMs, 0), tester);
  }

  #sendProbe(idleMs: number, unanswered: number): void {
    const { peer } = this;
    if (peer === undefined || this.#flight !== undefined || nowMs() - this.#heardAtMs < idleMs - 1) {
      this.setKeepAlive(idleMs);
    } else if (this.#reaches(peer) && peer.#reaches(this)) {
      if (peer.#isClosed && peer.#fin === 'sent' && !this.hasEnded) this.#fail('ECONNRESET');
      else this.setKeepAlive(idleMs);
    } else if (unanswered === keepAlive.count) {
      this.#fail('ETIMEDOUT');
    } else {
      this.#probe = after(keepAlive.intervalMs, () => this.#sendProbe(idleMs, unanswered + 1), tester);
    }
  }

  #reaches(peer: Endpoint): boolean {
    return passes(this.machine, peer.machine, this.#isCaller);
  }

  #transmit(): void {
    const { peer } = this;
    if (peer === undefined || this.#flight !== undefined || peer.received.length >= bufferBytes) return;
    if (this.#unsent.length === 0 && this.#fin !== 'due') return;
    const most = Math.min(this.#unsent.length, burstBytes(this.machine, peer.machine));
    // A stream has no boundaries, so some messages arrive in two parts.
    const bytes = random() < 0.02 ? Math.ceil(random() * most) : most;
    this.#flight = after(travelMs(this.machine, peer.machine, bytes), () => this.#arrive(peer, bytes, 0), tester);
  }

  #arrive(peer: Endpoint, bytes: number, retries: number): void {
    this.#flight = undefined;
    if (!this.#reaches(peer) || (peer.#isClosed && !peer.#reaches(this))) {
      this.#retransmit(peer, bytes, retries);
    } else if (peer.#isClosed && (bytes > 0 || (peer.#fin === 'sent' && !this.hasEnded))) {
      this.#bounce(peer, bytes);
    } else {
      peer.received.push(this.#unsent.take(bytes));
      peer.#heardAtMs = nowMs();
      if (this.#unsent.length === 0 && this.#fin === 'due') {
        this.#fin = 'sent';
        peer.hasEnded = true;
      }
      this.#transmit();
      this.onChange();
      peer.onChange();
    }
  }

  /** A closed peer answers with a reset, which does not overtake the packet that it has sent before. */
  #bounce(peer: Endpoint, bytes: number): void {
    if (peer.#flight !== undefined && !this.#isClosed) {
      this.#flight = after(travelMs(peer.machine, this.machine) + 1, () => this.#arrive(peer, bytes, 0), tester);
      return;
    }
    peer.#forget();
    this.#fail('ECONNRESET');
  }

  #retransmit(peer: Endpoint, bytes: number, retries: number): void {
    const { firstMs, maxMs, count } = retransmission;
    const pauseMs = Math.min(maxMs, firstMs * 2 ** retries);
    if (retries > count || !hasPower(this.machine)) this.#fail('ETIMEDOUT');
    else this.#flight = after(pauseMs, () => this.#arrive(peer, bytes, retries + 1), tester);
  }

  #fail(failure: Endpoint['failure']): void {
    this.failure ??= failure;
    this.#forget();
    this.onChange();
  }

  #forget(): void {
    this.#isClosed = true;
    this.#fin = 'sent';
    this.#unsent.clear();
    this.#flight?.cancel();
    this.#flight = undefined;
    this.#probe?.cancel();
  }
}
