/**
 * Spreads the sockets of block connections over the data threads. While there is no such thread, as during a start or
 * a shutdown, they are in the main thread and run the same code. A socket cannot move. To move its work, it is closed,
 * and its caller repeats the transfers on a new one.
 */
import { closeSync, fstatSync } from 'node:fs';
import type { Socket } from 'node:net';
import type { MessagePort } from 'node:worker_threads';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { CopysetError, toWire } from '../../../base/errors.ts';
import { descriptorOf } from '../../../base/node-internals/socket-handle.ts';
import { libc } from '../../../base/os/libc.ts';
import { blockSockets } from './block-sockets.ts';
import type { Command, Numbered, Opening, Report } from './messages.ts';

/** A thread that needs longer to close a socket gets no new ones until it has caught up. */
const stuckAfterMs = 1000;

type Placed = { readonly onReport: (report: Report) => void; closingSinceMs?: number };

/** A thread, as the main thread sees it. */
class Host {
  readonly #clock: Clock;
  readonly #post: (command: Numbered<Command>) => void;
  readonly #sockets = new Map<number, Placed>();
  #lastNumber = 0;

  constructor(clock: Clock, post: (command: Numbered<Command>) => void) {
    this.#clock = clock;
    this.#post = post;
  }

  get sockets(): number {
    return this.#sockets.size;
  }

  get isStuck(): boolean {
    const nowMs = this.#clock.monotonicMs();
    return this.#sockets.values().some(({ closingSinceMs = nowMs }) => nowMs - closingSinceMs > stuckAfterMs);
  }

  open(opening: Opening, onReport: Placed['onReport']): (command: Command) => void {
    const number = ++this.#lastNumber;
    this.#sockets.set(number, { onReport });
    this.#command(number, { kind: 'open', ...opening });
    return (command) => this.#command(number, command);
  }

  take([number, report]: Numbered<Report>): void {
    const placed = this.#sockets.get(number);
    if (report.kind === 'closed') this.#sockets.delete(number);
    placed?.onReport(report);
  }

  keepAtMost(sockets: number): void {
    for (const number of this.#sockets.keys().drop(sockets)) this.#command(number, { kind: 'close' });
  }

  onExit(): void {
    const reason = toWire(new CopysetError('closed', 'its thread has ended'));
    for (const number of this.#sockets.keys()) this.take([number, { kind: 'closed', reason }]);
  }

  #command(number: number, command: Command): void {
    const placed = this.#sockets.get(number);
    if (placed === undefined || placed.closingSinceMs !== undefined) return;
    if (command.kind === 'close') placed.closingSinceMs = this.#clock.monotonicMs();
    this.#post([number, command]);
  }
}

export class BlockThreads {
  readonly #clock: Clock;
  readonly #main: Host;
  readonly #threads = new Set<Host>();
  /** The threads that were passed over because they were stuck. */
  readonly #skipped = new WeakSet<Host>();

  constructor(clock: Clock = systemClock) {
    this.#clock = clock;
    const obey = blockSockets(clock, (report) => queueMicrotask(() => this.#main.take(report)));
    this.#main = new Host(clock, (command) => queueMicrotask(() => obey(command)));
  }

  get count(): number {
    return this.#threads.size;
  }

  /** The number of sockets in the main thread, and in each data thread. */
  get sockets(): { readonly main: number; readonly threads: readonly number[] } {
    return { main: this.#main.sockets, threads: Array.from(this.#threads, ({ sockets }) => sockets) };
  }

  /**
   * Adds a thread that has called `serveBlockSockets` with the other end of the port. Call the returned function after
   * the thread's `exit` event. Until then, the thread may still be using memory and descriptors.
   */
  add(port: MessagePort): () => void {
    const host = new Host(this.#clock, (command) => postTo(port, command));
    port.on('message', (report: Numbered<Report>) => {
      host.take(report);
      if (this.#skipped.has(host) && !host.isStuck) this.#makeWorkFor(host);
    });
    this.#threads.add(host);
    this.#makeWorkFor(host);
    return () => {
      this.#threads.delete(host);
      port.close();
      host.onExit();
    };
  }

  /** Returns the function that sends commands to the new socket. Its last report is always `closed`. */
  open(opening: Opening, onReport: Placed['onReport']): (command: Command) => void {
    const { origin } = opening;
    const thread = this.#leastBusy();
    if (thread === undefined || !('socket' in origin)) return (thread ?? this.#main).open(opening, onReport);
    const taken = takeDescriptor(origin.socket);
    if (taken === undefined) return this.#main.open(opening, onReport);
    let hasOpened = false;
    return thread.open({ ...opening, origin: { fd: taken.fd } }, (report) => {
      hasOpened ||= report.kind === 'opened';
      if (report.kind === 'closed' && !hasOpened) taken.closeIfOpen();
      onReport(report);
    });
  }

  #leastBusy(): Host | undefined {
    let best: Host | undefined;
    for (const host of this.#threads) {
      if (host.isStuck) this.#skipped.add(host);
      else if (best === undefined || host.sockets < best.sockets) best = host;
    }
    return best;
  }

  /** Closes the sockets that the other threads have beyond their share. */
  #makeWorkFor(host: Host): void {
    this.#skipped.delete(host);
    const { main, threads } = this.sockets;
    const share = Math.ceil(threads.reduce((sum, sockets) => sum + sockets, main) / threads.length);
    this.#main.keepAtMost(0);
    for (const other of this.#threads) other.keepAtMost(share);
  }
}

/** A message would copy the whole buffer behind each unshared piece, so only the pieces are copied and handed over. */
function postTo(port: MessagePort, [number, command]: Numbered<Command>): void {
  if (command.kind !== 'send') {
    port.postMessage([number, command]);
    return;
  }
  const { frame } = command;
  const body = frame.body?.map((piece) => (piece.buffer instanceof SharedArrayBuffer ? piece : new Uint8Array(piece)));
  const copies = body?.map(({ buffer }) => buffer).filter((buffer) => buffer instanceof ArrayBuffer);
  port.postMessage([number, { ...command, frame: { ...frame, body } }], copies ?? []);
}

/**
 * Replaces a socket with a descriptor for another thread. Returns undefined if that is impossible.
 *
 * A thread that ends closes the descriptor only if it has already wrapped it in a socket, and it can end at any
 * instruction. The number may then belong to another file, so `closeIfOpen` first checks that the inode is the same.
 */
function takeDescriptor(socket: Socket): { readonly fd: number; closeIfOpen(): void } | undefined {
  const fd = libc?.duplicate(descriptorOf(socket)) ?? -1;
  if (fd < 0) return undefined;
  socket.destroy();
  const inode = socketInodeOf(fd);
  return {
    fd,
    closeIfOpen() {
      if (inode !== undefined && socketInodeOf(fd) === inode) closeSync(fd);
    },
  };
}

function socketInodeOf(fd: number): bigint | undefined {
  try {
    const stat = fstatSync(fd, { bigint: true });
    return stat.isSocket() ? stat.ino : undefined;
  } catch {
    return undefined; // The descriptor is closed.
  }
}
