/**
 * Writes the log and the audit log to one stream, which may be slow, full or closed. Lines wait in queues that are
 * served round-robin: one for the log, one for notes, and several for the audit log. A line leaves its queue
 * only when the stream has taken it. What happens when a queue is full depends on its kind:
 *
 * - Lines of the log are dropped and counted.
 * - Notes are summed up.
 * - An audit queue closes its gate. It still takes the lines of the changes that have begun. See also `overflow`.
 */
import { writeSync } from 'node:fs';
import { Socket } from 'node:net';
import type { Writable } from 'node:stream';
import { afterIteration, type Clock, systemClock } from '../../base/clock.ts';
import { type AuditEntry, type AuditLog, type AuditQueue, auditLine } from '../../base/observe/audit.ts';
import { AuditGate } from '../../base/observe/audit-gate.ts';
import { serverTeam } from '../../base/teams/current-team.ts';
import { KiB, MiB } from '../../base/units.ts';
import { NoteSums } from './note-sums.ts';

const queueBytes = MiB;
/** While all queues together hold this much, the audit queues of teams are small. */
const crowdedBytes = 64 * MiB;
const smallQueueBytes = 32 * KiB;
const sumPeriodMs = 10_000;
/** A line of the audit log that has waited this long is reported. */
const unreadMs = 10_000;
const linesPerIteration = 512;

type QueueName = AuditQueue | 'log' | 'notes';
type Line = { readonly text: string; readonly bytes: number; readonly atMs: number; isSaved: boolean };
type Queue = { readonly lines: Line[]; bytes: number };

/** The waiting lines belong to their stream, so that they outlive the restarts of a store. */
const outputs = new WeakMap<Writable, LogOutput>();

export function outputTo(stream: Writable): LogOutput {
  const output = outputs.get(stream) ?? new LogOutput(stream, systemClock);
  outputs.set(stream, output);
  return output;
}

export class LogOutput implements AuditLog {
  readonly gate: AuditGate;
  droppedLines = 0;
  readonly #clock: Clock;
  readonly #send: Send;
  /** The queues that have lines, in the order in which they are served. */
  readonly #queues = new Map<QueueName, Queue>();
  readonly #sums = new NoteSums((entry) => this.#offer('notes', this.#lineOf(entry)));
  /** What each audit queue has spilled by `overflow`, and the space that was left at its last call. */
  readonly #movedBytes = new Map<QueueName, number>();
  #freeBytes = 0;
  #bytes = 0;
  #summedAtMs: number;
  #sentAtMs = Number.NEGATIVE_INFINITY;
  #sending: Promise<void> | undefined;
  /** Why the last write has failed. */
  #failure: string | undefined;

  constructor(stream: Writable, clock: Clock) {
    this.gate = new AuditGate(clock);
    this.#clock = clock;
    this.#send = senderTo(stream);
    this.#summedAtMs = clock.monotonicMs();
  }

  /** Takes a line of the ordinary log. */
  readonly write = (line: string): void => {
    if (!this.#offer('log', line)) this.droppedLines += 1;
  };

  readonly awaitCapacity: AuditLog['awaitCapacity'] = (name, call) => this.gate.awaitCapacity(name, call);

  change(name: AuditQueue, entry: AuditEntry): void {
    if (this.#add(name, this.#lineOf(entry)).bytes >= this.#capacityOf(name)) this.gate.set(name, true);
  }

  note(entry: AuditEntry, team?: string): void {
    this.#sums.add(entry, team);
  }

  /** Says why lines of the audit log have been waiting for long. Undefined if none have. */
  get trouble(): string | undefined {
    const sinceMs = this.#clock.monotonicMs() - unreadMs;
    const isLate = this.#auditQueues().some(({ lines: [first] }) => first !== undefined && first.atMs <= sinceMs);
    return isLate ? (this.#failure ?? 'its reader has stopped or is too slow') : undefined;
  }

  /** Call this every second. It writes the sums that are due, and repeats a write that has failed. */
  tick(): void {
    if (this.#clock.monotonicMs() - this.#summedAtMs >= sumPeriodMs) {
      this.#summedAtMs = this.#clock.monotonicMs();
      this.#sums.beginPeriod();
    }
    this.#startSending();
  }

  /** Writes all sums. Resolves when no line waits, or when a write fails. */
  async flush(): Promise<void> {
    this.#sums.beginPeriod((entry) => this.#add('notes', this.#lineOf(entry)).bytes > 0);
    this.#startSending();
    await this.#sending;
  }

  /** Passes the waiting lines of the audit log to `save`, each only once. They keep waiting for the stream. */
  async saveUnread(save: (text: string) => Promise<void>): Promise<void> {
    await saveOnce(this.#auditQueues(), save);
  }

  /** Whether the stream takes nothing at all. A client can make a reader fall behind, but cannot cause this. */
  get isAbandoned(): boolean {
    return this.#clock.monotonicMs() - this.#sentAtMs >= unreadMs && this.trouble !== undefined;
  }

  /**
   * Moves the lines of half-full audit queues to `save`, so that a server whose output nobody wants keeps working. The
   * lines of writes stay: the operator has asked for them, and they would soon use up the space of all others. An audit
   * queue stops spilling to disk once it has written as many bytes as remain free there. It resumes when the operator
   * frees space.
   */
  async overflow(freeBytes: number, save: (text: string) => Promise<void>): Promise<void> {
    if (freeBytes > this.#freeBytes) this.#movedBytes.clear();
    this.#freeBytes = freeBytes;
    for (const [name, queue] of [...this.#queues]) {
      if (!/^(settings|sessions|admin) /.test(name) || queue.bytes < this.#capacityOf(name) / 2) continue;
      const movedBytes = this.#movedBytes.get(name) ?? 0;
      if (movedBytes >= freeBytes) continue;
      await saveOnce([queue], save);
      this.#movedBytes.set(name, movedBytes + queue.bytes);
      // The stream may have taken a part of the first line.
      const count = queue.lines.findLastIndex(({ isSaved }) => isSaved);
      if (count < 1) continue;
      for (const line of queue.lines.splice(1, count)) this.#release(name, queue, line);
      this.note({ who: 'server', action: 'audit:overflow', result: 'ok', source: 'server', count }, serverTeam);
    }
  }

  #release(name: QueueName, queue: Queue, { bytes }: Line): void {
    queue.bytes -= bytes;
    this.#bytes -= bytes;
    if (queue.bytes <= 0.75 * this.#capacityOf(name)) this.gate.set(name, false);
  }

  #auditQueues(): Queue[] {
    return [...this.#queues].flatMap(([name, queue]) => (name === 'log' ? [] : queue));
  }

  #lineOf(entry: AuditEntry): string {
    return auditLine(entry, this.#clock.wallMs());
  }

  #capacityOf(name: QueueName): number {
    return this.#bytes < crowdedBytes || name.startsWith('admin ') ? queueBytes : smallQueueBytes;
  }

  #offer(name: QueueName, line: string): boolean {
    const fits = (this.#queues.get(name)?.bytes ?? 0) + Buffer.byteLength(line) < queueBytes;
    if (fits) this.#add(name, line);
    return fits;
  }

  #add(name: QueueName, line: string): Queue {
    const queue = this.#queues.getOrInsertComputed(name, (): Queue => ({ lines: [], bytes: 0 }));
    const bytes = Buffer.byteLength(line) + 1;
    queue.lines.push({ text: `${line}\n`, bytes, atMs: this.#clock.monotonicMs(), isSaved: false });
    queue.bytes += bytes;
    this.#bytes += bytes;
    if (this.#failure === undefined) this.#startSending();
    return queue;
  }

  #startSending(): void {
    if (this.#queues.size > 0) this.#sending ??= this.#sendAll();
  }

  async #sendAll(): Promise<void> {
    let sent = 0;
    // A queue that is put back at the end of the map is visited again.
    for (const [name, queue] of this.#queues) {
      const line = queue.lines[0] as Line;
      this.#failure = (await this.#send(line.text))?.message;
      if (this.#failure !== undefined) break;
      queue.lines.shift();
      this.#sentAtMs = this.#clock.monotonicMs();
      this.#queues.delete(name);
      if (queue.lines.length > 0) this.#queues.set(name, queue);
      this.#release(name, queue, line);
      if (++sent % linesPerIteration === 0) await new Promise<void>(afterIteration);
    }
    this.#sending = undefined;
  }
}

async function saveOnce(queues: readonly Queue[], save: (text: string) => Promise<void>): Promise<void> {
  const unsaved = queues.flatMap(({ lines }) => lines.filter(({ isSaved }) => !isSaved));
  if (unsaved.length > 0) await save(unsaved.map(({ text }) => text).join(''));
  for (const line of unsaved) line.isSaved = true;
}

/** Resolves with the error if the line was not written completely. The next call must then pass the same line. */
type Send = (line: string) => Promise<Error | null | undefined>;

function senderTo(stream: Writable): Send {
  if (stream !== process.stderr || stream instanceof Socket || process.stderr.fd === undefined)
    return (line) => new Promise((resolve) => stream.write(line, resolve));
  // If stderr is a file, Node reports success for a line of which a full disk has taken only the beginning.
  let written = 0;
  return async (line) => {
    const bytes = Buffer.from(line);
    try {
      while (written < bytes.byteLength) written += writeSync(process.stderr.fd, bytes, written);
    } catch (error) {
      return error as Error;
    }
    written = 0;
    return undefined;
  };
}
