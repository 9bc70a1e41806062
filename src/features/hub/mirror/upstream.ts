/** The client for the upstream, and what its requests say about its health. */
import type { Clock } from '../../../base/clock.ts';
import { type CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Counter } from '../../../base/observe/metrics/metrics.ts';
import type { Random } from '../../../base/random.ts';
import { refusalOf } from '../../../clients/hub/failure.ts';
import { HubClient, type HubClientOptions } from '../../../clients/hub/hub-client.ts';
import type { Purpose } from './contract.ts';
import { isLocalNamespaceError } from './local-namespaces.ts';

export type MirrorCounters = Readonly<Record<'requests' | 'fetchedBytes' | 'mismatches', Counter>>;

export type UpstreamOptions = {
  readonly url: string;
  /** Returns the current token. */
  readonly token: (() => Promise<string>) | undefined;
  /** Every reader of the mirror can make it fetch, so the token is used only for these namespaces. */
  readonly tokenNamespaces: readonly string[];
  readonly clock: Clock;
  readonly random: Random;
  readonly counters: MirrorCounters;
};

const impatience = {
  retries: { maxAttempts: 2, firstPauseMs: 200, maxPauseMs: 2000 },
  isImpatient: true,
  silenceMs: 15_000,
};

export class Upstream {
  /** For reads, it gives up early, because a client of the mirror waits for it in silence. */
  readonly client: HubClient;
  readonly counters: MirrorCounters;
  readonly hasToken: boolean;
  /** The result of the latest request. It is undefined before the first one. */
  last: { readonly atMs: number; readonly error: CopysetError | undefined } | undefined;
  readonly #clock: Clock;

  constructor(
    { url: endpoint, token, tokenNamespaces, clock, random, counters }: UpstreamOptions,
    checkNamespace: HubClientOptions['checkNamespace'],
    purpose: Purpose,
  ) {
    this.#clock = clock;
    this.client = new HubClient({
      endpoint,
      token,
      tokenNamespaces,
      clock,
      random,
      checkNamespace,
      onAttempt: (error: unknown) => this.#count(error),
      ...(purpose === 'read' && impatience),
    });
    this.counters = counters;
    this.hasToken = token !== undefined;
  }

  #count(thrown: unknown): void {
    const { isUnsent, isTokenRejected } = isCopysetError(thrown) ? thrown.details : {};
    if (isLocalNamespaceError(thrown) || isUnsent === true) return;
    // A rejected token has its own warning, and the upstream still serves the public repositories.
    const isRefused = refusalOf(thrown) !== undefined || isTokenRejected === true;
    const error = isCopysetError(thrown, 'hub.unreachable') && !isRefused ? thrown : undefined;
    // An aborted request says nothing about the upstream.
    if (thrown !== undefined && error === undefined && !isRefused) return;
    const failure = error?.details.status === 429 ? 'throttled' : 'failed';
    this.counters.requests.add(1, { result: error ? failure : isRefused ? 'refused' : 'ok' });
    this.last = { atMs: this.#clock.wallMs(), error };
  }
}
