/**
 * Calls one address of etcd over gRPC, with a login if there is a user. Each call has a timeout and is cancelled on the
 * server when it is aborted.
 */

import { isIP } from 'node:net';
import { checkServerIdentity } from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import {
  create,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from '@bufbuild/protobuf';
import {
  type ClientDuplexStream,
  connectivityState,
  credentials,
  Client as GrpcClient,
  Metadata,
  type ServiceError,
  status,
} from '@grpc/grpc-js';
import { abortedError, type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { asBuffer } from '../../../base/bytes.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { becauseOf } from '../../../base/error-subcodes.ts';
import { CopysetError, type ErrorCode, isCopysetError } from '../../../base/errors.ts';
import { hostOf } from '../../../base/net/own-address.ts';
import { MiB } from '../../../base/units.ts';
import { decodeWatchAnswer, type WatchAnswer } from './answers.ts';
import {
  Auth,
  KV,
  Watch,
  type WatchCreateRequestSchema,
  type WatchRequest,
  WatchRequestSchema,
} from './generated/rpc_pb.js';

/** PEM files. Certificate and key are for client authentication, if etcd requires it. */
export type EtcdTls = {
  readonly ca: Uint8Array;
  readonly certificate?: Uint8Array;
  readonly key?: Uint8Array;
  /** The name that every member's certificate has. With it, the members are called directly, never through a proxy. */
  readonly serverName?: string;
  /** Reads the files again, which may have been renewed. */
  readonly reread?: () => Promise<EtcdTls>;
};

export type EtcdUser = { readonly name: string; readonly password: string };

export type EndpointOptions = {
  readonly tls?: EtcdTls | undefined;
  readonly user?: EtcdUser | undefined;
  readonly clock: Clock;
  readonly callTimeoutMs: number;
};

/** With `needsLeader`, a member that has no leader refuses the call at once instead of waiting for one. */
export type Sending = CallOptions & { readonly needsLeader?: boolean; readonly timeoutMs?: number };

export type HistoryRequest = MessageInitShape<typeof WatchCreateRequestSchema> & { readonly key: Uint8Array };

type Method<I extends DescMessage, O extends DescMessage> = {
  readonly name: string;
  readonly parent: { readonly typeName: string };
  readonly input: I;
  readonly output: O;
};

/** A method, and the function that decodes its answers. */
type Call<I extends DescMessage, Answer> = {
  readonly method: Method<I, DescMessage>;
  readonly decode: (bytes: Uint8Array) => Answer;
};

export function generated<I extends DescMessage, O extends DescMessage>(
  method: Method<I, O>,
): Call<I, MessageShape<O>> {
  return { method, decode: (bytes) => fromBinary(method.output, bytes) };
}

/**
 * After an answer that is too large, the caller asks for less. A dead connection is detected within 15 s. Pings must be
 * at least 5 s apart, or etcd rejects them.
 */
const channelOptions = {
  'grpc.max_receive_message_length': 128 * MiB,
  'grpc.enable_channelz': 0,
  // gRPC would follow `https_proxy`, and the proxy would then decide whether a site has a catalog or an arbiter.
  'grpc.enable_http_proxy': 0,
  // With the default of 64 KiB, a page would need many iterations of a busy event loop.
  'grpc-node.flow_control_window': 2 ** 20,
  'grpc.max_send_message_length': -1,
  'grpc.keepalive_time_ms': 10_000,
  'grpc.keepalive_timeout_ms': 5_000,
  // An unused connection stays open, because it shows that its member has not restarted.
  'grpc.client_idle_timeout_ms': 2 ** 31 - 1,
  // A channel that is opened again must not inherit the attempt to connect in which the previous one was stuck.
  'grpc.use_local_subchannel_pool': 1,
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 2_000,
  // A pod keeps its name but gets a new address. By default, gRPC would not look it up again for 30 s.
  'grpc.dns_min_time_between_resolutions_ms': 1_000,
};

/** This limit ends a watch that is stuck although its member answers. */
const maxHistoryMs = 120_000;
const rereadPauseMs = 1_000;
const reopenAfterMs = 10_000;

export class Endpoint {
  /** `host:port` */
  readonly address: string;
  readonly #options: EndpointOptions;
  #channel: GrpcClient;
  #tls: EtcdTls | undefined;
  #rereadAtMs = 0;
  #connections = 0;
  #connectedAtMs = 0;
  /** Since when calls have failed for want of a connection. */
  #failsSinceMs: number | undefined;
  #token: Promise<string> | undefined;

  constructor(address: string, options: EndpointOptions) {
    this.address = address;
    this.#options = options;
    this.#tls = options.tls;
    this.#channel = openChannel(address, options.tls);
    this.#countConnections();
  }

  /** How often a connection was established. Each new connection may lead to another process. */
  get connections(): number {
    return this.#connections;
  }

  get isConnected(): boolean {
    return this.#channel.getChannel().getConnectivityState(false) === connectivityState.READY;
  }

  /** Whether one connection has lasted since this time of the monotonic clock. */
  isConnectedSince(sinceMs: number): boolean {
    return this.isConnected && this.#connectedAtMs <= sinceMs;
  }

  /** Sends a call. If the token has expired, logs in again and repeats the call once. */
  async call<I extends DescMessage, Answer>(
    call: Call<I, Answer>,
    request: MessageInitShape<I>,
    options: Sending = {},
  ): Promise<Answer> {
    const metadata = await this.#metadata(options);
    try {
      return await this.#send(call, { request, metadata }, options);
    } catch (error) {
      if (!isCopysetError(error) || !isServiceError(error.cause) || !hasExpired(error.cause)) throw error;
      this.#token = undefined;
      return this.#send(call, { request, metadata: await this.#metadata(options) }, options);
    }
  }

  /**
   * Yields past events from one watch. etcd sends up to 1,000 revisions at once, however few the caller needs, so a
   * backlog can take longer than the call timeout in every attempt. The watch therefore goes on while the member
   * answers reads.
   */
  async *history(request: HistoryRequest, options: CallOptions): AsyncGenerator<WatchAnswer> {
    using expiry = deadline(this.#options.clock, maxHistoryMs, "etcd's history", options);
    throwIfAborted(expiry.signal);
    const stream = this.#openWatch(await this.#metadata({ signal: expiry.signal, needsLeader: true }));
    const cancel = () => stream.cancel();
    expiry.signal.addEventListener('abort', cancel, { once: true });
    void this.#readUntilFailure(request.key, { signal: expiry.signal }).catch((error: unknown) => expiry.abort(error));
    try {
      stream.write(create(WatchRequestSchema, { requestUnion: { case: 'createRequest', value: request } }));
      for await (const response of stream) yield response as WatchAnswer;
      throw new CopysetError('kv.unreachable', `etcd at ${this.address} ended a watch`);
    } catch (error) {
      // The token may have expired. etcd does not report whether that is why it ended the watch.
      this.#token = undefined;
      throw this.#failure(error, expiry.signal);
    } finally {
      // This ends the reads.
      expiry.abort(undefined);
      cancel();
    }
  }

  close(): void {
    this.#channel.close();
  }

  /** The reads are linearizable, so they also fail if the member is cut off from its cluster. */
  async #readUntilFailure(key: Uint8Array, options: CallOptions): Promise<never> {
    const { clock, callTimeoutMs } = this.#options;
    for (;;) {
      await clock.sleep(callTimeoutMs / 4, options);
      await this.call(generated(KV.method.range), { key, countOnly: true }, options);
    }
  }

  get #isClosed(): boolean {
    return this.#channel.getChannel().getConnectivityState(false) === connectivityState.SHUTDOWN;
  }

  /** A connection outlives its certificates, so renewed ones are needed only when there is no connection. */
  async #renewCredentials(): Promise<void> {
    const { clock, tls: first } = this.#options;
    if (first?.reread === undefined || this.isConnected || clock.monotonicMs() < this.#rereadAtMs) return;
    this.#rereadAtMs = Number.POSITIVE_INFINITY;
    try {
      const tls = await first.reread();
      if (this.isConnected || this.#isClosed || isDeepStrictEqual(tls, this.#tls)) return;
      this.#tls = tls;
      this.#reopen();
    } catch {
      // The files may be only half replaced. The previous ones stay in use until the next failed call.
    } finally {
      this.#rereadAtMs = clock.monotonicMs() + rereadPauseMs;
    }
  }

  /**
   * gRPC has no time limit for connecting, and looks a name up again only when an attempt has failed. The old address
   * of a pod drops all packets, so the kernel would keep that attempt alive for two minutes.
   */
  #reopenIfStuck(): void {
    if (this.isConnected || this.#isClosed) return;
    const nowMs = this.#options.clock.monotonicMs();
    this.#failsSinceMs ??= nowMs;
    if (nowMs - this.#failsSinceMs >= reopenAfterMs) this.#reopen();
  }

  #reopen(): void {
    this.#channel.close();
    this.#channel = openChannel(this.address, this.#tls);
    this.#failsSinceMs = undefined;
    this.#countConnections();
  }

  #countConnections(channel = this.#channel.getChannel()): void {
    const state = channel.getConnectivityState(false);
    if (state === connectivityState.SHUTDOWN) return;
    if (state === connectivityState.READY) {
      this.#connections++;
      this.#failsSinceMs = undefined;
      this.#connectedAtMs = this.#options.clock.monotonicMs();
    }
    channel.watchConnectivityState(state, Number.POSITIVE_INFINITY, () => this.#countConnections(channel));
  }

  async #metadata({ signal, needsLeader = false }: Sending): Promise<Metadata> {
    const metadata = new Metadata();
    if (needsLeader) metadata.set('hasleader', 'true');
    const { user } = this.#options;
    if (user === undefined) return metadata;
    this.#token ??= this.#logIn(user);
    metadata.set('token', await raceAbort(this.#token, signal));
    return metadata;
  }

  async #logIn(user: EtcdUser): Promise<string> {
    try {
      return (await this.#send(generated(Auth.method.authenticate), { request: user, metadata: new Metadata() }, {}))
        .token;
    } catch (error) {
      this.#token = undefined;
      throw error;
    }
  }

  async #send<I extends DescMessage, Answer>(
    call: Call<I, Answer>,
    { request, metadata }: { readonly request: MessageInitShape<I>; readonly metadata: Metadata },
    options: Sending,
  ): Promise<Answer> {
    throwIfAborted(options.signal);
    if (this.#isClosed) throw new CopysetError('closed', 'the store was closed');
    const { clock, callTimeoutMs } = this.#options;
    using expiry = deadline(clock, options.timeoutMs ?? callTimeoutMs, `etcd's ${call.method.name}`, options);
    const { signal } = expiry;
    try {
      const { method, decode } = call;
      const message = asBuffer(toBinary(method.input, create(method.input, request)));
      return decode(plainBytes(await unary(this.#channel, pathOf(method), { message, metadata, signal })));
    } catch (error) {
      void this.#renewCredentials();
      this.#reopenIfStuck();
      throw this.#failure(error, signal);
    }
  }

  #openWatch(metadata: Metadata): ClientDuplexStream<WatchRequest, WatchAnswer> {
    return this.#channel.makeBidiStreamRequest(
      pathOf(Watch.method.watch),
      (message: WatchRequest) => Buffer.from(toBinary(WatchRequestSchema, message)),
      (bytes: Buffer) => decodeWatchAnswer(plainBytes(bytes)),
      metadata,
    );
  }

  #failure(error: unknown, signal: AbortSignal): unknown {
    if (signal.aborted) return abortedError(signal);
    return isServiceError(error) ? etcdError(error, this.address) : error;
  }
}

type UnaryRequest = { readonly message: Buffer; readonly metadata: Metadata; readonly signal: AbortSignal };

const unchanged = (bytes: Buffer) => bytes;

/** gRPC gets only bytes, because a finished call keeps its messages alive until a full garbage collection. */
function unary(channel: GrpcClient, path: string, { message, metadata, signal }: UnaryRequest): Promise<Buffer> {
  const { promise, resolve, reject } = Promise.withResolvers<Buffer>();
  const call = channel.makeUnaryRequest(path, unchanged, unchanged, message, metadata, (error, answer) =>
    error === null && answer !== undefined ? resolve(answer) : reject(error),
  );
  const cancel = () => call.cancel();
  signal.addEventListener('abort', cancel, { once: true });
  return promise.finally(() => signal.removeEventListener('abort', cancel));
}

function openChannel(address: string, tls: EtcdTls | undefined): GrpcClient {
  if (tls === undefined) return new GrpcClient(address, credentials.createInsecure(), channelOptions);
  const [ca, certificate, key] = [tls.ca, tls.certificate, tls.key].map((pem) => (pem ? Buffer.from(pem) : null));
  const name = tls.serverName ?? hostOf(address);
  const secure = credentials.createSsl(ca, key, certificate, {
    checkServerIdentity: (_, presented) => checkServerIdentity(name, presented),
  });
  return new GrpcClient(address, secure, {
    ...channelOptions,
    // gRPC always sends a server name, but Node refuses to send an IP address as one (RFC 6066, section 3).
    'grpc.ssl_target_name_override': isIP(name) === 0 ? name : 'unnamed.invalid',
  });
}

function pathOf({ parent, name }: { readonly parent: { readonly typeName: string }; readonly name: string }): string {
  return `/${parent.typeName}/${name}`;
}

function isServiceError(error: unknown): error is ServiceError {
  return error instanceof Error && 'code' in error && 'details' in error && typeof error.details === 'string';
}

/** Returns a plain Uint8Array view of the buffer, so that decoded fields are not Buffers. */
function plainBytes({ buffer, byteOffset, byteLength }: Buffer): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength);
}

type Rule = { readonly code: status; readonly text?: string; readonly meaning: ErrorCode };

/**
 * Maps gRPC errors to error codes; the first matching rule applies. The texts come from etcd's
 * api/v3rpc/rpctypes/error.go.
 */
const rules: readonly Rule[] = [
  { code: status.OUT_OF_RANGE, text: 'compacted', meaning: 'kv.compacted' },
  { code: status.OUT_OF_RANGE, text: 'future revision', meaning: 'request.invalid' },
  { code: status.RESOURCE_EXHAUSTED, text: 'space exceeded', meaning: 'disk.full' },
  { code: status.RESOURCE_EXHAUSTED, text: 'too many requests', meaning: 'busy' },
  { code: status.RESOURCE_EXHAUSTED, meaning: 'request.too_large' },
  { code: status.INVALID_ARGUMENT, text: 'too large', meaning: 'request.too_large' },
  { code: status.INVALID_ARGUMENT, text: 'too many operations', meaning: 'request.too_large' },
  { code: status.INVALID_ARGUMENT, text: 'authentication failed', meaning: 'access.denied' },
  { code: status.INVALID_ARGUMENT, text: 'user name is empty', meaning: 'access.denied' },
  { code: status.FAILED_PRECONDITION, text: 'authentication is not enabled', meaning: 'access.denied' },
  { code: status.FAILED_PRECONDITION, text: 'not supported for learner', meaning: 'kv.unreachable' },
  { code: status.FAILED_PRECONDITION, meaning: 'precondition_failed' },
  { code: status.NOT_FOUND, text: 'member not found', meaning: 'not_found' },
  { code: status.UNAVAILABLE, text: 'unhealthy cluster', meaning: 'busy' },
  { code: status.PERMISSION_DENIED, meaning: 'access.denied' },
  { code: status.UNAUTHENTICATED, meaning: 'access.denied' },
  { code: status.DATA_LOSS, meaning: 'kv.unreachable' },
  { code: status.CANCELLED, meaning: 'kv.unreachable' },
  { code: status.UNKNOWN, meaning: 'kv.unreachable' },
  { code: status.DEADLINE_EXCEEDED, meaning: 'kv.unreachable' },
  { code: status.INTERNAL, meaning: 'kv.unreachable' },
  { code: status.UNAVAILABLE, meaning: 'kv.unreachable' },
];

function etcdError(error: ServiceError, endpoint: string): CopysetError {
  const rule = rules.find(({ code, text = '' }) => error.code === code && error.details.includes(text));
  const message = `etcd at ${endpoint}: ${error.details.replace(/\.? Resolution note: $/, '')}`;
  const details = rule?.meaning === 'disk.full' ? becauseOf('etcd.quota') : {};
  return new CopysetError(rule?.meaning ?? 'bug', message, { cause: error, details });
}

/** Whether the call was refused, without any effect, because a new login is necessary. */
function hasExpired({ code, details }: ServiceError): boolean {
  return code === status.UNAUTHENTICATED || details.includes('revision of auth store is old');
}
