/**
 * Lets many callers wait for a few connections. A request keeps its turn through all its attempts, and those that wait
 * share its fate if the endpoint is unreachable. Otherwise each of a thousand would wait for its own timeouts.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { type CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { S3ClientLimits } from '../client.ts';

export class Turns {
  readonly #turns: Semaphore;
  #lastOutage: CopysetError | undefined;

  constructor(authority: string, { maxConnections, maxWaiting }: S3ClientLimits) {
    this.#turns = new Semaphore(`requests to ${authority}`, maxConnections, maxWaiting);
  }

  async run<T>(request: () => Promise<T>, options: CallOptions): Promise<T> {
    const earlier = this.#lastOutage;
    using _ = await this.#turns.acquire(1, options);
    const outage = this.#lastOutage;
    if (outage !== undefined && outage !== earlier) throw outage;
    try {
      return await request();
    } catch (error) {
      if (isCopysetError(error, 'not_serving') && error.details.status === undefined) this.#lastOutage = error;
      throw error;
    }
  }
}
