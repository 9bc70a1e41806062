/**
 * The contract for calls between the nodes of a site. A call has an operation name, a request and a response; requests
 * and responses are bytes. connect.ts and listen.ts carry calls over sockets (docs/formats/node-protocol.md). A
 * simulation can pass them to the same handlers in memory.
 *
 * Guarantees
 * - At most once: only a block transfer is ever repeated. After `node.unreachable`, `closed` or an abort, a call's
 *   handler may have run, may still be running, or may never start.
 * - Order: calls may start and finish in any order.
 * - Errors: a `CopysetError` of the handler reaches the caller with its code, message and details. The exception is
 *   `bug`, which becomes `node.failed`, so that a bug in one node cannot stop another. An operation without a handler
 *   rejects with `unsupported`, too many calls with `busy`, and a lost or refused connection with `node.unreachable`.
 * - Cancellation: an aborted call rejects immediately, and the signal of its handler aborts.
 * - Ownership: requests and responses in `BlockMemory` are held for as long as a socket or a thread reads them, so
 *   their owners may give them back at any time. Other memory must not change until the call settles, and never after
 *   an abort. The response belongs to the caller.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Awaitable } from '../../base/async/promises.ts';
import { fromUtf8, utf8 } from '../../base/bytes.ts';
import { CopysetError, type ErrorCode } from '../../base/errors.ts';
import { KiB, MiB } from '../../base/units.ts';

/** The maximum size of a request or response. The largest block fits, with its header and checksums. */
export const maxMessageBytes = 129 * MiB;

/** A large request of a block transfer is aligned for direct I/O, assuming that this many bytes precede the data. */
export const blockHeaderBytes = 128;

/** The data of a block has a CRC-32 for each chunk of this size. */
export const blockChunkBytes = 64 * KiB;

export type RpcAddress = { readonly host: string; readonly port: number } | { readonly path: string };

export type RpcCallOptions = CallOptions & {
  /**
   * Names the resource that the call waits for, such as a volume. The calls of one queue can use only a part of the
   * callee's memory, so a resource that hangs does not delay the others. The default is the name of the operation.
   */
  readonly queue?: string;
  /**
   * Allows a large request or response to use a block connection, which may be unencrypted. If that connection is lost,
   * the call is repeated, so its handler must be idempotent. The response may be in `BlockMemory`.
   */
  readonly isBlockTransfer?: boolean;
  /** The offset of the first chunk in the response of a block transfer; see blocks/arrival-checksums.ts. */
  readonly chunksFrom?: number | undefined;
  /** The bytes from `chunksFrom` on are a whole block, whose name is computed on arrival too. */
  readonly computesName?: boolean | undefined;
  /** A longer response gets no memory, and the call rejects with `request.too_large`. */
  readonly maxResponseBytes?: number;
};

export type RpcConnection = {
  /** The request is the concatenation of its pieces. */
  call(operation: string, request: readonly Uint8Array[], options?: RpcCallOptions): Promise<Uint8Array>;
  /** Rejects all pending and later calls with `reason`, by default `closed`. */
  close(reason?: CopysetError): void;
};

/** What a handler knows about its call. A transport without a memory budget omits the optional members. */
export type RpcContext = {
  /** The process id of the caller. */
  readonly caller: string;
  /** The IP address at the other end of the connection. */
  readonly address?: string | undefined;
  /** Aborts when the caller aborts or its connection is lost. */
  readonly signal: AbortSignal;
  /**
   * Waits for memory for a response of this size, which stays reserved until the response has been sent. Only a handler
   * with a request of at most 1 KiB may call this; larger requests hold memory themselves. A large response without a
   * reservation is replaced by `busy` if the caller is far behind with reading.
   */
  readonly reserve?: (bytes: number) => Promise<void>;
  /** Registers a function that is called when the response is no longer needed, to reuse its memory. */
  readonly afterResponse?: (release: () => void) => void;
};

/**
 * Returns the pieces of the response. The request of a block transfer is valid only until the handler has settled,
 * unless somebody holds it. Other requests belong to the handler.
 */
export type RpcHandler = (request: Uint8Array, context: RpcContext) => Promise<readonly Uint8Array[]>;

/** The handlers by operation name. Combine several sets by spreading them. */
export type RpcHandlers = Readonly<Record<string, RpcHandler>>;

/** Throws `unsupported` if there is no handler, which happens when the caller runs a newer release. */
export function handlerOf(handlers: RpcHandlers, operation: string): RpcHandler {
  const handler = Object.hasOwn(handlers, operation) ? handlers[operation] : undefined;
  if (handler !== undefined) return handler;
  throw new CopysetError('unsupported', `the node does not know the operation "${operation}"`);
}

/** An operation whose request and response are JSON values or undefined. */
export type JsonOperation<Request, Response> = {
  call(connection: RpcConnection, request: Request, options?: RpcCallOptions): Promise<Response>;
  handle(handler: (request: Request, context: RpcContext) => Awaitable<Response>): RpcHandlers;
};

/**
 * Defines an operation once for both sides. The types are not checked at run time. Nodes of two releases run together
 * during an upgrade, so a new field must be optional.
 */
export function jsonOperation<Request, Response>(name: string): JsonOperation<Request, Response> {
  return {
    call: async (connection, request, options) =>
      decodeJson(await connection.call(name, [encodeJson(request)], options), 'node.failed') as Response,
    handle: (handler) => ({
      [name]: async (request, context) => [
        encodeJson(await handler(decodeJson(request, 'request.invalid') as Request, context)),
      ],
    }),
  };
}

/** Encodes undefined as no bytes. */
export function encodeJson(value: unknown): Uint8Array {
  return utf8(value === undefined ? '' : JSON.stringify(value));
}

/** Throws an error with `code` if the bytes are not JSON. */
export function decodeJson(bytes: Uint8Array, code: ErrorCode): unknown {
  try {
    return bytes.byteLength === 0 ? undefined : JSON.parse(fromUtf8(bytes) ?? '');
  } catch (cause) {
    throw new CopysetError(code, 'a message from another node is not valid JSON', { cause });
  }
}
