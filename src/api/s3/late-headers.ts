/**
 * The headers of a reply that may begin before its operation has ended. The operation proposes them as early as it can.
 * Once they are sent, it must end with the same ones or fail.
 */
import { s3Error } from './errors.ts';

type Headers = Readonly<Record<string, string>>;

export class LateHeaders {
  readonly #proposed = Promise.withResolvers<void>();
  #headers: Headers = {};
  #areSent = false;

  /** Resolves with the first proposal. */
  get proposed(): Promise<void> {
    return this.#proposed.promise;
  }

  /** Returns the headers. Throws `SlowDown`, which all SDKs retry, if other headers have been sent. */
  propose(headers: Headers): Headers {
    if (!this.#areSent) this.#headers = headers;
    else if (essenceOf(headers) !== essenceOf(this.#headers))
      throw s3Error('SlowDown', 'The object or its bucket has changed since this response began; try again');
    this.#proposed.resolve();
    return headers;
  }

  /** Returns the last proposal, which is final from now on. */
  send(): Headers {
    this.#areSent = true;
    return this.#headers;
  }
}

/** The date of expiration moves when an operation runs past midnight, which is no reason to fail. */
function essenceOf(headers: Headers): string {
  return JSON.stringify({ ...headers, 'x-amz-expiration': undefined });
}
