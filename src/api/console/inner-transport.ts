/** Carries an S3 request without a body, which the console's server makes by itself on behalf of a user. */
import { throwIfAborted } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { type ByteSource, byteSourceOf } from '../../base/streams/byte-source.ts';
import { ClientWait, type ReplyHead, type Transport } from '../s3/http/transport.ts';
import type { S3Limits } from '../s3/limits.ts';
import type { RequestHead } from '../s3/request.ts';
import type { Client } from '../s3/trusted-proxies.ts';

/** Takes a response with the status 200 while it is produced. */
export type Receiver = {
  readonly begin: (headers: ReplyHead['headers']) => Promise<void>;
  readonly write: (bytes: Uint8Array) => Promise<void>;
};

/** The body is empty if a receiver has taken it. */
export type InnerReply = { readonly status: number; readonly body: Uint8Array };

type Options = {
  readonly clock: Clock;
  readonly limits: S3Limits;
  readonly head: RequestHead;
  readonly client: Client;
  readonly signal: AbortSignal;
  readonly receiver: Receiver | undefined;
};

export class InnerTransport implements Transport {
  readonly head: RequestHead;
  readonly client: Client;
  readonly remoteAddress: string;
  readonly signal: AbortSignal;
  readonly clientWait: ClientWait;
  readonly receivedBytes = 0;
  readonly isArriving = false;
  readonly awaitsContinue = false;
  sentBytes = 0;
  #receiver: Receiver | undefined;
  #status: number | undefined;
  #begun: Promise<void> | undefined;
  #isComplete = false;
  readonly #pieces: Uint8Array[] = [];

  constructor({ clock, limits, head, client, signal, receiver }: Options) {
    this.head = head;
    this.client = client;
    this.remoteAddress = client.address;
    this.signal = signal;
    this.clientWait = new ClientWait(clock, limits);
    this.#receiver = receiver;
  }

  get hasBegun(): boolean {
    return this.#status !== undefined;
  }

  readBody(): ByteSource {
    return byteSourceOf((async function* () {})());
  }

  begin({ status, headers }: ReplyHead): void {
    this.#status = status;
    if (status !== 200) this.#receiver = undefined;
    this.#begun = this.#receiver?.begin(headers);
    // `send` or `end` reports this failure, but neither is called if the request fails first.
    this.#begun?.catch(() => undefined);
  }

  async send(bytes: Uint8Array): Promise<void> {
    this.sentBytes += bytes.byteLength;
    const receiver = this.#receiver;
    if (receiver === undefined) this.#pieces.push(Buffer.from(bytes));
    else await this.clientWait.during(Promise.all([this.#begun, receiver.write(bytes)]));
  }

  async end(): Promise<void> {
    await this.#begun;
    this.#isComplete = true;
  }

  interrupt(): void {
    this.cut();
  }

  cut(): void {
    this.#isComplete = false;
  }

  /** Call this when the exchange has ended. It throws if the response was cut off. */
  reply(): InnerReply {
    throwIfAborted(this.signal);
    if (!this.#isComplete || this.#status === undefined)
      throw new CopysetError('not_serving', 'An object could not be sent to its end');
    return { status: this.#status, body: Buffer.concat(this.#pieces) };
  }
}
