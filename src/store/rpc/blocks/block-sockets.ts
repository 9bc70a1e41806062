/**
 * The sockets of block connections, in the thread that works on their bytes. This code encrypts, copies and computes
 * checksums. It decides nothing: block-connection.ts tells it what to send, and where each body goes.
 */
import { connect, Socket } from 'node:net';
import type { MessagePort } from 'node:worker_threads';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { CopysetError, toWire } from '../../../base/errors.ts';
import { startBlake3 } from '../../../base/hash/blake3.ts';
import { crc32 } from '../../../base/hash/hash.ts';
import { Handshakes } from '../../../base/net/handshakes.ts';
import { onTlsError } from '../../../base/node-internals/tls-errors.ts';
import { nameOfDigest } from '../../../contracts/storage/block-name.ts';
import { FramedSocket, type SocketTiming } from '../framed-socket.ts';
import { type BodySink, encodeFrame, type FrameHead, frameKinds, maxInlineBytes, violation } from '../frames.ts';
import { tlsClient, tlsServer } from '../handshake.ts';
import { blockChunkBytes } from '../rpc.ts';
import type { Command, Destination, Numbered, Opening, Report } from './messages.ts';

/** Makes this thread work for the `BlockThreads` at the other end of the port. */
export function serveBlockSockets(port: MessagePort): void {
  const obey = blockSockets(systemClock, (report) => port.postMessage(report));
  port.on('message', obey);
}

/** Returns the function that carries out commands. */
export function blockSockets(clock: Clock, post: (report: Numbered<Report>) => void) {
  const sockets = new Map<number, BlockSocket>();
  const handshakes = new Handshakes();
  return ([number, command]: Numbered<Command>): void => {
    if (command.kind !== 'open') {
      sockets.get(number)?.obey(command);
      return;
    }
    const report = (message: Report) => {
      if (message.kind === 'closed') sockets.delete(number);
      post([number, message]);
    };
    const socket = socketOf(command);
    if (socket instanceof Error) report({ kind: 'closed', reason: toWire(closedBy(socket)) });
    else sockets.set(number, new BlockSocket(socket, { ...command, clock, handshakes }, report));
  };
}

function socketOf({ origin }: Opening): Socket | Error {
  try {
    if ('address' in origin) return connect({ ...origin.address, noDelay: true });
    return 'socket' in origin ? origin.socket : new Socket({ fd: origin.fd, readable: true, writable: true });
  } catch (error) {
    return error as Error;
  }
}

function closedBy(cause?: Error): CopysetError {
  return new CopysetError('closed', cause?.message ?? 'the connection was closed');
}

class BlockSocket {
  readonly #socket: Socket;
  readonly #options: Opening & SocketTiming;
  readonly #report: (report: Report) => void;
  /** Undefined during the TLS handshake. */
  #framed: FramedSocket | undefined;
  #reason: CopysetError | undefined;
  #unansweredFrames = 0;

  /**
   * The callee is the client of TLS. So the caller is silent after its ticket, and the callee's main thread cannot read
   * bytes that belong to the handshake.
   */
  constructor(
    socket: Socket,
    options: Opening & SocketTiming & { readonly handshakes: Handshakes },
    report: (report: Report) => void,
  ) {
    const { origin, secret } = options;
    this.#socket = socket;
    this.#options = options;
    this.#report = report;
    socket.on('error', (cause) => this.#close(closedBy(cause)));
    socket.once('close', () => {
      this.#close(closedBy());
      report({ kind: 'closed', reason: toWire(this.#reason) });
    });
    if ('ticket' in origin) this.#attach(origin.ticket, secret);
    else if (secret === undefined) this.#welcome(this.#frame(socket));
    else this.#acceptSecurely(secret, options.handshakes);
  }

  /** A caller from another site has proven nothing yet, so the handshakes are paced like those of any listener. */
  #acceptSecurely(secret: Uint8Array, handshakes: Handshakes): void {
    const socket = this.#socket;
    const onSecure = (hasSecret: boolean) => {
      handshakes.end(socket);
      if (hasSecret) this.#welcome(framed);
      else this.#close(violation('a block connection lacks its secret'));
    };
    const secure = tlsClient(secret)(socket, onSecure);
    const framed = this.#frame(secure);
    handshakes.begin(socket);
    handshakes.noteWork(socket);
    secure.on('keylog', () => handshakes.noteWork(socket));
  }

  obey(command: Exclude<Command, { kind: 'open' }>): void {
    if (command.kind === 'send') this.#framed?.send(command.frame, () => this.#onSent());
    else if (command.kind === 'close') this.#close(closedBy());
    else this.#framed?.continueWith(command.destination && this.#sinkFor(command.destination));
  }

  #onSent(): void {
    this.#unansweredFrames -= 1;
    this.#report({ kind: 'sent' });
  }

  #attach(ticket: Uint8Array, secret: Uint8Array | undefined): void {
    if (secret === undefined) this.#awaitWelcome(this.#frame(this.#socket));
    this.#socket.write(Buffer.concat(encodeFrame({ kind: frameKinds.attach, fields: ticket })), (error) => {
      if (error || secret === undefined || this.#socket.destroyed) return;
      const secure = tlsServer(() => ({ secret }))(this.#socket, () => this.#awaitWelcome(this.#frame(secure)));
      onTlsError(secure, ({ code }) => {
        if (this.#framed === undefined && code?.startsWith('ERR_SSL_'))
          this.#close(new CopysetError('access.denied', 'the other end does not have the secret'));
      });
    });
  }

  #frame(socket: Socket): FramedSocket {
    this.#framed = new FramedSocket(socket, { holdsBodies: true });
    this.#framed.onClose = (reason) => this.#close(reason);
    return this.#framed;
  }

  #welcome(framed: FramedSocket): void {
    framed.send({ kind: frameKinds.welcome });
    this.#begin(framed);
  }

  #awaitWelcome(framed: FramedSocket): void {
    framed.onFrame = ({ kind }) => {
      if (kind !== frameKinds.welcome) throw violation(`a frame of kind ${kind} instead of a welcome`);
      this.#begin(framed);
      return undefined;
    };
  }

  #begin(framed: FramedSocket): void {
    framed.onFrame = (head) => this.#onFrame(head);
    framed.startHeartbeats(this.#options, { isBetweenSites: this.#options.maxUnansweredFrames !== undefined });
    this.#report({ kind: 'opened' });
  }

  /** A small frame does not wait for the main thread, so only the count keeps a stranger from flooding that thread. */
  #onFrame({ kind, id, fields, bodyBytes }: FrameHead): BodySink | 'later' {
    const { maxUnansweredFrames } = this.#options;
    this.#unansweredFrames += 1;
    if (maxUnansweredFrames !== undefined && this.#unansweredFrames > maxUnansweredFrames)
      throw violation('a block connection has too many calls');
    if (maxUnansweredFrames !== undefined && bodyBytes <= maxInlineBytes) {
      const frame = { kind, id, fields: new Uint8Array(fields), body: new Uint8Array(bodyBytes) };
      return { into: frame.body, done: () => this.#report({ kind: 'small', frame }) };
    }
    this.#report({ kind: 'head', head: { kind, id, bodyBytes } });
    return 'later';
  }

  /** Each chunk's checksum is computed as soon as the chunk is complete, while it is still in the CPU's cache. */
  #sinkFor({ into, chunksFrom = into.byteLength, computesName }: Destination): BodySink {
    const checksums: number[] = [];
    const hasher = computesName ? startBlake3() : undefined;
    let from = chunksFrom;
    const onProgress = (filledBytes: number) => {
      for (; from + blockChunkBytes <= filledBytes; from += blockChunkBytes) {
        const chunk = into.subarray(from, from + blockChunkBytes);
        checksums.push(crc32(chunk));
        hasher?.update(chunk);
      }
    };
    const done = () => {
      hasher?.update(into.subarray(from));
      const name = hasher && nameOfDigest(hasher.digest());
      this.#report({ kind: 'received', checksums, name });
    };
    return { into, onProgress, done };
  }

  #close(reason: CopysetError): void {
    this.#reason ??= reason;
    this.#framed?.close(reason);
    this.#socket.destroy();
  }
}
