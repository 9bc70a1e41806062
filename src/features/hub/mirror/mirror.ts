/** The half of the mirror that runs in the main thread. contract.ts describes the calls that it serves. */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { InFlight } from '../../../base/async/promises.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import { refusalOf } from '../../../clients/hub/failure.ts';
import type { MirrorStatus } from '../../../contracts/admin/mirror-status.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import type { ObjectStore } from '../../../store/object/store.ts';
import { DocumentCache } from '../document-cache.ts';
import { hubError } from '../errors.ts';
import { HubBucket } from '../hub-bucket.ts';
import type { MirrorContext } from './context.ts';
import type { Cause, MirrorMessage, MirrorSettings, Purpose } from './contract.ts';
import { Fetches } from './fetches.ts';
import { readHistory } from './history.ts';
import { LocalNamespaces } from './local-namespaces.ts';
import { Prefetches } from './prefetches.ts';
import { Revisions } from './revisions.ts';
import { Upstream, type UpstreamOptions } from './upstream.ts';

type MirrorOptions = UpstreamOptions & {
  readonly settings: MirrorSettings;
  readonly store: ObjectStore;
  readonly log: Log;
  readonly audit: MirrorContext['audit'];
  readonly isSingleServer?: boolean;
  readonly requireFreeSpace: MirrorContext['requireFreeSpace'];
};

type Workers = {
  readonly context: MirrorContext;
  readonly client: Upstream['client'];
  readonly revisions: Revisions;
  readonly fetches: Fetches;
};

export class Mirror {
  readonly settings: MirrorSettings;
  readonly #options: MirrorOptions;
  readonly #workers: Readonly<Record<Purpose, Workers>>;
  readonly #prefetches: Prefetches;
  readonly #documents = new DocumentCache();
  readonly #work = new InFlight();
  readonly #stopping = new AbortController();

  constructor(options: MirrorOptions) {
    this.settings = options.settings;
    this.#options = options;
    const read = this.#workersFor('read', new LocalNamespaces(options.clock));
    this.#workers = { read, import: this.#workersFor('import', { refuse: async () => undefined }) };
    this.#prefetches = new Prefetches(read.context, read.fetches);
  }

  /** Imports share no answers and no slots with reads, so nothing that only an import may ask reaches a reader. */
  #workersFor(purpose: Purpose, localNamespaces: MirrorContext['localNamespaces']): Workers {
    const { settings, clock, random, audit, requireFreeSpace, isSingleServer = false } = this.#options;
    const upstream = new Upstream(
      this.#options,
      (namespace, { signal = this.#stopping.signal }) => localNamespaces.refuse(this.#bucket({ signal }), namespace),
      purpose,
    );
    const holder = `hub mirror ${newId(random)}`;
    const context = {
      settings,
      clock,
      random,
      audit,
      holder,
      isSingleServer,
      requireFreeSpace,
      localNamespaces,
      upstream,
      run: this.#run.bind(this),
    };
    const revisions = new Revisions(context, (commit, cause) => this.#prefetches.start(commit, cause));
    return { context, client: upstream.client, revisions, fetches: new Fetches(context, revisions) };
  }

  /** Implements `MirrorService.askMirror`. */
  async answer({ verb, request, cause, purpose }: MirrorMessage, options: CallOptions = {}): Promise<unknown> {
    throwIfAborted(this.#stopping.signal);
    const { client, revisions, fetches } = this.#workers[purpose];
    try {
      if (verb === 'describe') return await revisions.describe(request, cause, options);
      if (verb === 'isTrustedPublisher') return await revisions.isTrustedPublisher(request.namespace, cause, options);
      if (verb === 'update') return await revisions.update(request, cause, options);
      if (verb === 'readHistory') return await readHistory(client, request, options);
      if (verb === 'listRefs') return await client.listRefs(request.name, options);
      if (verb === 'listFiles') return await client.listFiles(request.name, request.revision, options);
      const state = await fetches.follow(request, cause, options);
      if (purpose === 'read') this.#prefetches.start(request, cause);
      return state;
    } catch (error) {
      if (!isCopysetError(error, 'hub.unreachable', 'request.digest_mismatch')) throw error;
      const name = error.details.status === 429 ? 'UpstreamThrottled' : 'UpstreamFailed';
      const problem = purpose === 'read' ? 'The mirror lacks this, and cannot fetch it' : 'The import is unfinished';
      throw hubError(name, `${problem}. ${error.message}`, error.details);
    }
  }

  status(): MirrorStatus {
    const { last, client } = this.#workers.read.context.upstream;
    const lastRequest = last && { atMs: last.atMs, error: last.error?.message };
    const fetches = this.#workers.read.fetches.running + this.#workers.import.fetches.running;
    return { upstream: client.endpoint, bucket: this.settings.bucket, lastRequest, fetches };
  }

  isTokenRejected(): Promise<boolean> {
    return this.#workers.read.client.isTokenRejected();
  }

  /** Ends all fetches. Their parts stay, so that the next request continues after them. */
  async stop(): Promise<void> {
    this.#stopping.abort(new CopysetError('closed', 'The server is stopping'));
    await this.#work.settled();
    for (const { client } of Object.values(this.#workers)) await client.close();
  }

  #bucket(options: HubBucket['options']): HubBucket {
    return new HubBucket(
      { store: this.#options.store, name: this.settings.bucket, documents: this.#documents },
      options,
    );
  }

  async #run<T>({ origin }: Cause, subject: string, work: (bucket: HubBucket) => Promise<T>): Promise<T> {
    const { log } = this.#options;
    // Each piece of work has its own signal, because Node.js warns about a signal that has many listeners.
    const signal = AbortSignal.any([this.#stopping.signal]);
    try {
      return await this.#work.track(work(this.#bucket({ signal, ...(origin && { origin }) })));
    } catch (thrown) {
      const error = toCopysetError(thrown);
      if (!signal.aborted && refusalOf(error) === undefined)
        log.warn('The mirror could not fetch a revision or a file.', { subject, error });
      throw error;
    }
  }
}
