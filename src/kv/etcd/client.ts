/**
 * Calls etcd's KV and Watch services over gRPC, with a login if there is a user. Each call has a timeout and is
 * cancelled on the server when it is aborted. If an endpoint does not answer, the next call uses the next endpoint; the
 * caller decides whether to retry.
 */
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
  credentials,
  Client as GrpcClient,
  Metadata,
  type ServiceError,
  status,
} from '@grpc/grpc-js';
import { abortedError, type CallOptions, raceAbort, throwIfAborted } from '../../base/async/abort.ts';
import { asBuffer } from '../../base/bytes.ts';
import { type Clock, deadline } from '../../base/clock.ts';
import { CopysetError, type ErrorCode, isCopysetError } from '../../base/errors.ts';
import type { RangeResult } from '../kv.ts';
import {
  Auth,
  KV,
  Watch,
  type WatchCreateRequestSchema,
  type WatchRequest,
  WatchRequestSchema,
  type WatchResponse,
  WatchResponseSchema,
} from './generated/rpc_pb.js';
import { decodeRange, decodeRanges } from './ranges.ts';

/** PEM files. Certificate and key are for client authentication, if etcd requires it. */
export type EtcdTls = { readonly ca: Uint8Array; readonly certificate?: Uint8Array; readonly key?: Uint8Array };

export type EtcdUser = { readonly name: string; readonly password: string };

export type EtcdClientOptions = {
  /** The `host:port` of each etcd member. */
  readonly endpoints: readonly string[];
  readonly tls?: EtcdTls | undefined;
  readonly user?: EtcdUser | undefined;
  readonly clock: Clock;
  readonly callTimeoutMs: number;
};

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

function generated<I extends DescMessage, O extends DescMessage>(method: Method<I, O>): Call<I, MessageShape<O>> {
  return { method, decode: (bytes) => fromBinary(method.output, bytes) };
}

/**
 * Responses need no size limit, because every request limits its own result. A dead connection is detected within 15 s.
 * Pings must be at least 5 s apart, or etcd rejects them.
 */
const channelOptions = {
  'grpc.max_receive_message_length': -1,
  'grpc.enable_channelz': 0,
  'grpc.max_send_message_length': -1,
  'grpc.keepalive_time_ms': 10_000,
  'grpc.keepalive_timeout_ms': 5_000,
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 2_000,
};

export class EtcdClient {
  readonly options: EtcdClientOptions;
  readonly #channels: readonly GrpcClient[];
  #current = 0;
  /** The authentication token from the login. It is valid for all etcd members. */
  #token: Promise<string> | undefined;

  constructor(options: EtcdClientOptions) {
    const { endpoints, tls } = options;
    if (endpoints.length === 0) throw new CopysetError('request.invalid', 'no etcd endpoint is given');
    this.options = options;
    this.#channels = endpoints.map((endpoint) => new GrpcClient(endpoint, credentialsOf(tls), channelOptions));
  }

  range(request: MessageInitShape<typeof KV.method.range.input>, options?: CallOptions) {
    return this.#call(generated(KV.method.range), request, options);
  }

  txn(request: MessageInitShape<typeof KV.method.txn.input>, options?: CallOptions) {
    return this.#call(generated(KV.method.txn), request, options);
  }

  /** Reads ranges from one revision, with one call. `keyOf` converts the keys. */
  async readRanges(
    requests: readonly MessageInitShape<typeof KV.method.range.input>[],
    keyOf: (etcdKey: Uint8Array) => Uint8Array,
  ): Promise<readonly RangeResult[]> {
    const [first] = requests;
    if (requests.length === 1 && first !== undefined)
      return [await this.#call({ method: KV.method.range, decode: (bytes) => decodeRange(bytes, keyOf) }, first)];
    const success = requests.map((value) => ({ request: { case: 'requestRange' as const, value } }));
    const decode = (bytes: Uint8Array) => decodeRanges(bytes, keyOf);
    const ranges = await this.#call({ method: KV.method.txn, decode }, { success });
    if (ranges.length !== requests.length) throw new CopysetError('bug', 'etcd answered a read with something else');
    return ranges;
  }

  compact(request: MessageInitShape<typeof KV.method.compact.input>, options?: CallOptions) {
    return this.#call(generated(KV.method.compact), request, options);
  }

  /** Yields past events from one watch. The call timeout limits the whole watch. */
  async *history(
    request: MessageInitShape<typeof WatchCreateRequestSchema>,
    options: CallOptions = {},
  ): AsyncGenerator<WatchResponse> {
    using expiry = deadline(this.options.clock, this.options.callTimeoutMs, "etcd's history", options);
    throwIfAborted(expiry.signal);
    const member = this.#current;
    const stream = this.#openWatch(member, await this.#metadata(expiry));
    const cancel = () => stream.cancel();
    expiry.signal.addEventListener('abort', cancel, { once: true });
    try {
      stream.write(create(WatchRequestSchema, { requestUnion: { case: 'createRequest', value: request } }));
      for await (const response of stream) yield response as WatchResponse;
      throw new CopysetError('kv.unreachable', `etcd at ${this.#endpoint(member)} ended a watch`);
    } catch (error) {
      // The token may have expired. etcd does not report whether that is why it ended the watch.
      this.#token = undefined;
      throw this.#failure(error, member, expiry.signal);
    } finally {
      expiry.signal.removeEventListener('abort', cancel);
      cancel();
    }
  }

  close(): void {
    for (const channel of this.#channels) channel.close();
  }

  /** Sends a call. If the token has expired, logs in again and repeats the call once. */
  async #call<I extends DescMessage, Answer>(
    call: Call<I, Answer>,
    request: MessageInitShape<I>,
    options: CallOptions = {},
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

  async #metadata(options: CallOptions): Promise<Metadata> {
    const metadata = new Metadata();
    const { user } = this.options;
    if (user === undefined) return metadata;
    this.#token ??= this.#logIn(user);
    metadata.set('token', await raceAbort(this.#token, options.signal));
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
    options: CallOptions,
  ): Promise<Answer> {
    throwIfAborted(options.signal);
    const { clock, callTimeoutMs } = this.options;
    const member = this.#current;
    using expiry = deadline(clock, callTimeoutMs, `etcd's ${call.method.name}`, options);
    const { signal } = expiry;
    try {
      const { method, decode } = call;
      const message = asBuffer(toBinary(method.input, create(method.input, request)));
      return decode(plainBytes(await unary(this.#channel(member), pathOf(method), { message, metadata, signal })));
    } catch (error) {
      throw this.#failure(error, member, signal);
    }
  }

  #openWatch(member: number, metadata: Metadata): ClientDuplexStream<WatchRequest, WatchResponse> {
    metadata.set('hasleader', 'true');
    return this.#channel(member).makeBidiStreamRequest(
      pathOf(Watch.method.watch),
      (message: WatchRequest) => Buffer.from(toBinary(WatchRequestSchema, message)),
      (bytes: Buffer) => fromBinary(WatchResponseSchema, plainBytes(bytes)),
      metadata,
    );
  }

  #failure(error: unknown, member: number, signal: AbortSignal | undefined): unknown {
    const failure = signal?.aborted ? abortedError(signal) : this.#translate(error, member);
    if (isCopysetError(failure, 'kv.unreachable', 'timeout') && member === this.#current) {
      this.#current = (member + 1) % this.#channels.length;
    }
    return failure;
  }

  #translate(error: unknown, member: number): unknown {
    return isServiceError(error) ? etcdError(error, this.#endpoint(member)) : error;
  }

  #channel(member: number): GrpcClient {
    return this.#channels[member] as GrpcClient;
  }

  #endpoint(member: number): string {
    return this.options.endpoints[member] as string;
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

function credentialsOf(tls: EtcdTls | undefined) {
  if (tls === undefined) return credentials.createInsecure();
  const [ca, certificate, key] = [tls.ca, tls.certificate, tls.key].map((pem) => (pem ? Buffer.from(pem) : null));
  return credentials.createSsl(ca, key, certificate);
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
  { code: status.PERMISSION_DENIED, meaning: 'access.denied' },
  { code: status.UNAUTHENTICATED, meaning: 'access.denied' },
  { code: status.CANCELLED, meaning: 'kv.unreachable' },
  { code: status.UNKNOWN, meaning: 'kv.unreachable' },
  { code: status.DEADLINE_EXCEEDED, meaning: 'kv.unreachable' },
  { code: status.INTERNAL, meaning: 'kv.unreachable' },
  { code: status.UNAVAILABLE, meaning: 'kv.unreachable' },
];

function etcdError(error: ServiceError, endpoint: string): CopysetError {
  const rule = rules.find(({ code, text = '' }) => error.code === code && error.details.includes(text));
  const message = `etcd at ${endpoint}: ${error.details.replace(/\.? Resolution note: $/, '')}`;
  return new CopysetError(rule?.meaning ?? 'bug', message, { cause: error });
}

/** Whether the call was refused, without any effect, because a new login is necessary. */
function hasExpired({ code, details }: ServiceError): boolean {
  return code === status.UNAUTHENTICATED || details.includes('revision of auth store is old');
}

/** Turns a timeout or a lost connection into `kv.unknown_outcome`, because the commit may have been applied. */
export function commitError(error: unknown): unknown {
  if (!isCopysetError(error, 'kv.unreachable', 'timeout')) return error;
  return new CopysetError('kv.unknown_outcome', error.message, { cause: error });
}
