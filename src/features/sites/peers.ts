/**
 * The contract of calls between the sites of a group. A call sends one message and receives a stream of bytes.
 *
 * Guarantees
 * - Both sites have proven who they are before a handler runs, and the traffic is encrypted.
 * - The bytes of an answer arrive in order. An answer that is cut off rejects; it never looks complete.
 * - A `CopysetError` that a handler throws before its first bytes reaches the caller with its code, message and
 *   details.
 * - A call rejects with `site.unreachable` if no address of the site can be reached, or if no byte has arrived for
 *   30 seconds. There is no limit on the total duration. A call may run at the other site although it rejects.
 * - A call rejects with `site.refused` if the other site does not accept this site's key or protocol version.
 * - A handler's answer is read only as fast as the caller takes it.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { concatBytes } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { KiB, MiB } from '../../base/units.ts';
import type { RecordCodec } from '../../store/catalog/codec.ts';

/** A site of the group. Its number is 1 to 255. A site that is rebuilt keeps its name and gets a new number. */
export type Peer = { readonly name: string; readonly number: number };

/** The group as this site knows it. */
export type GroupView = {
  readonly id: string;
  readonly self: Peer;
  /** The members, including this site. */
  readonly sites: readonly Peer[];
  /** The names of the sites that were removed with `--force`. Only such a removal takes the standby from a bucket. */
  readonly forcedOut?: readonly string[];
  /** The name of the group's home. */
  readonly home?: string;
  /** The other site of the protected pair to which this site belongs. */
  readonly partner?: string | undefined;
};

export function isMember({ sites }: GroupView, site: string): boolean {
  return sites.some(({ name }) => name === site);
}

/** Bytes that follow the message, without a limit. They are read only as fast as the handler takes them. */
export type Upload = { readonly upload?: AsyncIterable<Uint8Array> | undefined };

/** `reachMs` shortens the time in which the other site must confirm that the call has arrived. */
export type PeerCallOptions = CallOptions & Upload & { readonly reachMs?: number | undefined };

export type BlockCallOptions = CallOptions & {
  /** A longer answer gets no memory, and the call rejects with `request.too_large`. */
  readonly maxResponseBytes: number;
  /** From this offset of the answer on, a data thread computes checksums; see store/rpc/blocks/arrival-checksums.ts. */
  readonly chunksFrom?: number | undefined;
  /** The bytes from `chunksFrom` on are a whole block, whose name is computed on arrival too. */
  readonly computesName?: boolean | undefined;
  /** Small calls have connections and memory of their own, so that they never wait behind large ones. */
  readonly isSmall?: boolean | undefined;
};

export type Peers = {
  /**
   * Calls a `BlockMethod` at the node of that site that has the fewest calls. The answer may be in block memory, which
   * the caller gives back. The call is repeated if a connection is lost, so the method must be idempotent.
   */
  callForBlocks(site: string, method: string, request: Uint8Array, options: BlockCallOptions): Promise<Uint8Array>;
  /** This site's bandwidth limit for the blocks that it receives from that site, in bytes per second. */
  limitOf(site: string): number | undefined;
  /** Calls the site with this name. Ending the iteration early cancels the call. */
  call(site: string, method: string, request: Uint8Array, options?: PeerCallOptions): AsyncIterable<Uint8Array>;
};

/** The IP address at the other end of the connection. */
export type CallerAddress = { readonly address?: string | undefined };

/** A method that works for a client reports the client's team, to which the connection is then charged. */
type CallerTeam = { readonly onTeam?: ((team: string) => void) | undefined };

export type PeerMethod = {
  /** The name of the method is unique among all methods, and is valid as one segment of a URL path. */
  readonly name: string;
  /** The limit for requests, if it is lower than `maxMessageBytes`. */
  readonly maxRequestBytes?: number;
  /** The signal aborts when the caller has gone. An upload that is cut off rejects. */
  answer(
    peer: Peer,
    request: Uint8Array,
    options: CallOptions & Upload & CallerAddress & CallerTeam,
  ): AsyncIterable<Uint8Array>;
};

/** What a `BlockMethod` knows about its call. */
export type BlockCall = CallOptions & {
  /** This site's bandwidth limit for the caller, in bytes per second. The transport enforces it for each node. */
  readonly limitBytesPerSecond: number | undefined;
  /** Waits until the caller may occupy this much memory, which stays reserved until the answer has been sent. */
  readonly reserve: (bytes: number) => Promise<void>;
  /** Registers a function that is called when the answer is no longer needed, to give its memory back. */
  readonly afterResponse: (release: () => void) => void;
};

/** A method whose answer crosses the link in one piece, through the data threads. Its request is small. */
export type BlockMethod = {
  readonly name: string;
  answer(peer: Peer, request: Uint8Array, call: BlockCall): Promise<readonly Uint8Array[]>;
};

/** The largest request, and the largest answer that `ask` accepts. */
export const maxMessageBytes = 4 * MiB;

/**
 * A request is decoded in one step, and an edge is not trusted. The largest head of an S3 request has half this size.
 */
export const maxEdgeRequestBytes = 64 * KiB;

/** A call whose request and answer are one record each. Records let sites of different releases skip unknown fields. */
export type Question<Q, A> = {
  readonly name: string;
  readonly request: RecordCodec<Q>;
  readonly answer: RecordCodec<A>;
};

/** Sends the request to the site and waits for the whole answer. Rejects with `site.refused` if it is malformed. */
export async function ask<Q, A>(
  { peers, site }: { readonly peers: Pick<Peers, 'call'>; readonly site: string },
  question: Question<Q, A>,
  request: Q,
  options: PeerCallOptions = {},
): Promise<A> {
  const pieces: Uint8Array[] = [];
  let bytes = 0;
  for await (const piece of peers.call(site, question.name, question.request.encode(request), options)) {
    bytes += piece.byteLength;
    if (bytes > maxMessageBytes) throw malformed(site, question.name, `it has more than ${maxMessageBytes} bytes`);
    pieces.push(piece);
  }
  return decodeMessage(question.answer, concatBytes(...pieces), { site, method: question.name });
}

/** Whether the error means that another site cannot do its part now. */
export function isSiteFailure(error: unknown): error is CopysetError {
  return isCopysetError(error, 'site.unreachable', 'site.refused', 'site.not_home', 'timeout', 'busy', 'not_serving');
}

/** Creates the method that answers `question`. */
export function answering<Q, A>(
  question: Question<Q, A>,
  answer: (request: NoInfer<Q>, peer: Peer, options: CallOptions & CallerAddress) => Promise<NoInfer<A>>,
): PeerMethod {
  return {
    name: question.name,
    async *answer(peer, bytes, options) {
      const request = decodeMessage(question.request, bytes, { site: peer.name, method: question.name });
      yield question.answer.encode(await answer(request, peer, options));
    },
  };
}

/** Decodes a message that `site` has sent. Throws `site.refused` if it is malformed. */
export function decodeMessage<M>(
  codec: RecordCodec<M>,
  bytes: Uint8Array,
  { site, method }: { readonly site: string; readonly method: string },
): M {
  try {
    // The decoders copy with `slice`, which on a Buffer would return a view.
    return codec.decode(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength));
  } catch (error) {
    throw malformed(site, method, error instanceof Error ? error.message : String(error));
  }
}

function malformed(site: string, method: string, reason: string): CopysetError {
  return new CopysetError('site.refused', `Site ${site} sent a malformed "${method}" message: ${reason}`);
}
