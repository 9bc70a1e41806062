/**
 * The messages between the main thread and the thread that has the socket of a block connection. A frame costs two of
 * them at its sender (`send`, `sent`) and three at its receiver (`head`, `receive`, `received`), whatever its size.
 */

import type { Socket } from 'node:net';
import type { WireError } from '../../../base/errors.ts';
import type { BodySink, Frame, FrameHead, SmallFrame } from '../frames.ts';
import type { RpcAddress } from '../rpc.ts';
import type { Arrival } from './arrival-checksums.ts';

/**
 * A caller connects and shows its ticket, which says which secret it has. A callee has accepted a socket, which other
 * threads get as a descriptor.
 */
type Origin =
  { readonly address: RpcAddress; readonly ticket: Uint8Array } | { readonly socket: Socket } | { readonly fd: number };

export type Opening = {
  readonly origin: Origin;
  /** The secret for TLS, which belongs to this connection alone. Without it, the connection is plain. */
  readonly secret: Uint8Array | undefined;
  readonly silenceMs: number;
  /**
   * Makes this a connection between sites, which has no session and carries its calls itself. It closes when the frames
   * that it has received outnumber those that it has sent by more than this.
   */
  readonly maxUnansweredFrames?: number | undefined;
};

export type Destination = Pick<BodySink, 'into' | 'chunksFrom' | 'computesName'>;

export type Command =
  | ({ readonly kind: 'open' } & Opening)
  | { readonly kind: 'send'; readonly frame: Frame }
  /** Answers `head`. Without a destination, the body is skipped. */
  | { readonly kind: 'receive'; readonly destination: Destination | undefined }
  | { readonly kind: 'close' };

export type Report =
  | { readonly kind: 'opened' }
  /** The oldest frame is no longer read. */
  | { readonly kind: 'sent' }
  | { readonly kind: 'small'; readonly frame: SmallFrame }
  | { readonly kind: 'head'; readonly head: Omit<FrameHead, 'fields'> }
  | ({ readonly kind: 'received' } & Arrival)
  /** The last report of a connection. The thread has closed the socket, and touches none of its memory any more. */
  | { readonly kind: 'closed'; readonly reason: WireError };

/** A message, after the number of its connection. */
export type Numbered<Message> = readonly [connection: number, message: Message];
