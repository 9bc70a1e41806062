/** The clients for the upstream, and what their requests say about its health. */
import type { Clock } from '../../../base/clock.ts';
import { type CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Counter } from '../../../base/observe/metrics/metrics.ts';
import type { Random } from '../../../base/random.ts';
import { refusalOf } from '../../../clients/hub/failure.ts';
import { HubClient, type HubClientOptions } from '../../../clients/hub/hub-client.ts';
import { isLocalNamespaceError } from './local-namespaces.ts';

export type MirrorCounters = Readonly<Record<'requests' | 'fetchedBytes' | 'mismatches', Counter>>;

export type UpstreamOptions = {
  readonly url: string;
  readonly token: string | undefined;
  /** Every reader of the mirror can make it fetch, so the token is used only for these namespaces. */
  readonly tokenNamespaces: readonly string[];
  readonly clock: Clock;
  readonly random: Random;
  readonly counters: MirrorCounters;
};

/** The longest time for which a `Retry-After` of the upstream keeps the mirror from asking about revisions. */
const maxPauseMs = 5 * 60_000;

export class Upstream {
  /** This client gives up early, because a client of the mirror waits for it in silence. */
  readonly metadata: HubClient;
  readonly files: HubClient;
  readonly counters: MirrorCounters;
  readonly hasToken: boolean;
  /** The result of the latest request. It is undefined before the first one. */
  last: { readonly atMs: number; readonly error: CopysetError | undefined } | undefined;
  readonly #clock: Clock;
  #pause: { readonly untilMs: number; readonly error: CopysetError } | undefined;

  constructor(
    { url: endpoint, token, tokenNamespaces, clock, random, counters }: UpstreamOptions,
    checkNamespace: HubClientOptions['checkNamespace'],
  ) {
    this.#clock = clock;
    const common = {
      endpoint,
      token,
      tokenNamespaces,
      clock,
      random,
      checkNamespace,
      onAttempt: (error: unknown) => this.#count(error),
    };
    const retries = { maxAttempts: 2, firstPauseMs: 200, maxPauseMs: 2000 };
    this.metadata = new HubClient({ ...common, retries, silenceMs: 15_000 });
    this.files = new HubClient(common);
    this.counters = counters;
    this.hasToken = token !== undefined;
  }

  /** Throws the upstream's last error for as long as the upstream has asked to be left alone. */
  throwIfPaused(): void {
    if (this.#pause !== undefined && this.#clock.monotonicMs() < this.#pause.untilMs) throw this.#pause.error;
  }

  async close(): Promise<void> {
    await Promise.all([this.metadata.close(), this.files.close()]);
  }

  #count(thrown: unknown): void {
    if (isLocalNamespaceError(thrown)) return;
    const error = isCopysetError(thrown, 'hub.unreachable') ? thrown : undefined;
    const isRefused = refusalOf(thrown) !== undefined;
    // An aborted request says nothing about the upstream.
    if (thrown !== undefined && error === undefined && !isRefused) return;
    const failure = error?.details.status === 429 ? 'throttled' : 'failed';
    this.counters.requests.add(1, { result: error ? failure : isRefused ? 'refused' : 'ok' });
    this.last = { atMs: this.#clock.wallMs(), error };
    const pauseMs = Math.min(maxPauseMs, Number(error?.details.retryAfterMs ?? 0));
    if (error !== undefined && pauseMs > 0) this.#pause = { untilMs: this.#clock.monotonicMs() + pauseMs, error };
  }
}
