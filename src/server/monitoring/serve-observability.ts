/**
 * The HTTP server for health checks and metrics. It runs from the beginning of startup to the end of shutdown. It has
 * its own port, queue and limits, so S3 clients cannot block it.
 */
import type { ServerResponse } from 'node:http';
import { throwIfBug, toCopysetError } from '../../base/errors.ts';
import {
  cameByForeignName,
  type Handler,
  listen,
  refuseName,
  stopListening,
  urlOf,
} from '../../base/net/http-listener.ts';
import type { Log } from '../../base/observe/log.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { Storage } from '../../store/startup/storage.ts';

export type ObservabilityOptions = {
  readonly listen: { readonly host: string; readonly port: number };
  readonly readiness: Readiness;
  /** Returns the metrics. */
  readonly scrape: () => Promise<string>;
  readonly log: Log;
};

export type ObservabilityServer = { readonly url: string; close(): Promise<void> };

type Page = { readonly status: number; readonly text: string };

export async function serveObservability(options: ObservabilityOptions): Promise<ObservabilityServer> {
  const server = await listen(handlerOf(options), options.listen);
  return { url: urlOf(server), close: () => stopListening(server) };
}

function handlerOf({ readiness, scrape, log, listen: { host } }: ObservabilityOptions): Handler {
  // The port needs no key, and a scrape asks the catalog and every node. So overlapping requests share one.
  let running: Promise<string> | undefined;
  const scrapeOnce = () => {
    running ??= scrape().finally(() => {
      running = undefined;
    });
    return running;
  };
  const pages = new Map<string, (query: URLSearchParams) => Page | Promise<Page>>([
    ['/healthz', () => ({ status: 200, text: 'ok\n' })],
    ['/readyz', (query) => readyPage(readiness, query)],
    ['/metrics', async () => ({ status: 200, text: await scrapeOnce() })],
  ]);
  return async (request, response) => {
    if (cameByForeignName(request, host)) return refuseName(response);
    const [path = '', query] = (request.url ?? '').split('?', 2);
    const page = pages.get(path);
    if (page === undefined) return send(response, { status: 404, text: `pages: ${[...pages.keys()].join(' ')}\n` });
    if (request.method !== 'GET' && request.method !== 'HEAD') {
      response.setHeader('allow', 'GET, HEAD');
      return send(response, { status: 405, text: 'only GET and HEAD\n' });
    }
    try {
      send(response, await page(new URLSearchParams(query)));
    } catch (error) {
      log.warn('Health or metrics request failed.', { url: request.url, error });
      send(response, { status: 500, text: 'see the log\n' });
    }
  };
}

/**
 * Builds the response to /readyz. A server that is not ready returns 503. For a server that can serve reads but not
 * writes, `?readonlycode=CODE` selects another status, because with 503 Kubernetes would stop sending it reads as well.
 * Two parameters choose between sites: with `?active`, only the active site of a protected pair is ready, and with
 * `?bucket=NAME`, only a site to which the clients of that bucket should go.
 */
async function readyPage(readiness: Readiness, query: URLSearchParams): Promise<Page> {
  const own = readiness.reasons();
  const role = { isActive: query.has('active'), bucket: query.get('bucket') ?? undefined };
  const reasons = own.length > 0 ? own : await readiness.reasonsAgainst(role);
  if (reasons.length === 0) return { status: 200, text: 'ok\n' };
  const chosen = readiness.servesReads ? query.get('readonlycode') : undefined;
  const status = Number(/^[2-5]\d\d$/.exec(chosen ?? '')?.[0] ?? 503);
  return { status, text: reasons.map((reason) => `${reason}\n`).join('') };
}

/** Uses version 0.0.4 of the text format: https://prometheus.io/docs/instrumenting/exposition_formats/ */
function send(response: ServerResponse, { status, text }: Page): void {
  response.writeHead(status, { 'content-type': 'text/plain; version=0.0.4; charset=utf-8' }).end(text);
}

/** What a load balancer that chooses between sites asks for. */
type Role = { readonly isActive: boolean; readonly bucket: string | undefined };

/** Whether clients can be served, for load balancers and operators. */
type Readiness = {
  /** Why clients cannot be served; empty if they can. */
  reasons(): readonly string[];
  /** Why the site of a server that is ready does not have this role; empty if it does. */
  reasonsAgainst(role: Role): Promise<readonly string[]>;
  /** Whether clients should be sent here at all. If only writes fail, they fail on the other nodes too. */
  readonly servesReads: boolean;
};

/** Returns the problems that prevent requests from being served. Undefined entries are ignored. */
type Check = () => readonly (string | undefined)[];

type Stage = 'starting' | 'serving' | 'draining';

export class StoreReadiness implements Readiness {
  #stage: Stage = 'starting';
  #check: Check = () => [];
  #checkWrites: Check = () => [];
  /** Resolves with the reason for which the writes to a bucket fail, or with undefined. */
  checkBucket: (bucket: string) => Promise<string | undefined> = async () => undefined;
  /** Resolves with the reason for which this is not the active site of a pair, or with undefined. */
  checkActive: () => Promise<string | undefined> = async () => 'this server is not part of a protected pair';
  /** The problem that delays the start; undefined if there is none. */
  startProblem: string | undefined;
  /** Whether the start waits for a process that has locked the catalog. */
  isCatalogLocked = false;

  /** Marks the server as started. From now on, it is ready unless `check` or `checkWrites` reports a problem. */
  serve(check: Check, checkWrites: Check = () => []): void {
    this.#stage = 'serving';
    this.#check = check;
    this.#checkWrites = checkWrites;
  }

  drain(): void {
    this.#stage = 'draining';
  }

  get servesReads(): boolean {
    return this.#stage === 'serving' && this.#check().every((reason) => reason === undefined);
  }

  get isDraining(): boolean {
    return this.#stage === 'draining';
  }

  async reasonsAgainst({ isActive, bucket }: Role): Promise<readonly string[]> {
    try {
      let reason = isActive ? await this.checkActive() : undefined;
      if (bucket !== undefined) reason ??= await this.checkBucket(bucket);
      return reason === undefined ? [] : [reason];
    } catch (error) {
      throwIfBug(error);
      return [toCopysetError(error).message];
    }
  }

  reasons(): readonly string[] {
    if (this.#stage === 'starting')
      return [`the server is starting: ${this.startProblem ?? 'opening volumes and catalog'}`];
    if (this.#stage === 'draining')
      return ['the server is stopping: running requests are completed, new ones are rejected'];
    return [...this.#check(), ...this.#checkWrites()].filter((reason) => reason !== undefined);
  }
}

/**
 * Reports that too few volumes are available for writes, even before a client tries to write. Returns undefined if a
 * write quorum of copies can be stored in different failure domains.
 */
export function writeProblem({ registry, context }: Storage): string | undefined {
  const { writeQuorum } = context.bucketDefaults;
  const active = registry.all().filter(({ entry }) => entry.state === 'active');
  const answering = active.filter(({ volume, isOffline }) => volume !== undefined && !isOffline);
  const count = (groupOf: (id: VolumeId) => string, volumes = answering) =>
    new Set(volumes.map(({ entry }) => groupOf(entry.id))).size;
  const domains = count((id) => registry.domainOf(id));
  const advice = '`copyset status` shows the others';
  if (domains < writeQuorum) return `writes need ${writeQuorum} failure domains, available: ${domains}; ${advice}`;
  const { nodeOf = () => '' } = registry;
  const nodes = Math.min(writeQuorum, count(nodeOf, active));
  return count(nodeOf) >= nodes ? undefined : `writes need ${nodes} nodes, available: ${count(nodeOf)}; ${advice}`;
}
