/**
 * Makes S3 requests for the browser. They are signed as the user and run in this thread, through the same code as the
 * requests on the S3 port. Objects are untrusted and are now served from the console's origin, so only known headers
 * pass in either direction, and no response can become a page or a script.
 */
import type { ServerResponse } from 'node:http';
import { throwIfAborted } from '../../base/async/abort.ts';
import { hex, utf8 } from '../../base/bytes.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { allowSlowBody } from '../../base/net/http-listener.ts';
import { currentTeam } from '../../base/teams/current-team.ts';
import { TeamPlaces } from '../../base/teams/team-places.ts';
import { splitTarget } from '../../contracts/s3/sigv4/canonical.ts';
import type { HeaderPair } from '../../contracts/s3/sigv4/sign.ts';
import { idBytes, type RequestId } from '../../contracts/storage/ids.ts';
import { newQueues } from '../s3/http/admission.ts';
import { Exchange } from '../s3/http/exchange.ts';
import { HttpDate } from '../s3/http/http-date.ts';
import type { ExchangeContext } from '../s3/http/running-request.ts';
import type { Transport } from '../s3/http/transport.ts';
import { defaultS3Limits, minHeldBytes } from '../s3/limits.ts';
import { parseQuery } from '../s3/request.ts';
import { S3Api } from '../s3/s3-api.ts';
import { sendArchive } from './archive.ts';
import { BrowserTransport } from './browser-transport.ts';
import type { ConsoleDependencies } from './dependencies.ts';
import { InnerTransport, type Receiver } from './inner-transport.ts';
import type { Sessions, User } from './sessions.ts';

/** Half of the listener's connections, so that transfers leave room for the admin API. */
const maxTransfers = 128;

const { responses: heldResponseBytes, documents: heldDocumentBytes } = minHeldBytes(defaultS3Limits);
const limits = { ...defaultS3Limits, heldResponseBytes, heldDocumentBytes };

const requestHeaders = /^(content-.*|transfer-encoding|range|if-.*|cache-control|expires|x-amz-.*|x-copyset-.*)$/;
const signatureHeaders = /^x-amz-(date|security-token|content-sha256)$/;
/** What a browser may use a response for, as it says in Sec-Fetch-Dest. A `document` becomes a download. */
const destinations: readonly string[] = ['empty', 'document', 'image', 'audio', 'video'];

export class Transfers {
  readonly s3Api: S3Api;
  readonly #context: ExchangeContext;
  readonly #sessions: Sessions;
  readonly #running = new Set<Promise<void>>();
  readonly #places = new TeamPlaces('transfers of the console', maxTransfers);

  constructor(deps: ConsoleDependencies, sessions: Sessions) {
    const { clock, random, credentials, accountId, accessOf, s3 } = deps;
    this.s3Api = new S3Api({ ...s3, clock, credentials, accountId, accessOf, limits });
    this.#sessions = sessions;
    this.#context = {
      ...s3,
      s3Api: this.s3Api,
      clock,
      limits,
      isDraining: () => false,
      newRequestId: () => hex(random.bytes(idBytes)).toUpperCase() as RequestId,
      date: new HttpDate(clock),
      queues: newQueues({ ...s3, clock, limits }),
    };
  }

  async serve(user: User, response: ServerResponse): Promise<void> {
    const { request } = user;
    const target = targetOf(user);
    using _ = this.#places.take(currentTeam());
    // The browser may have left while its session was checked, and the transport would never notice.
    if (response.closed) return;
    const headers = Object.entries(request.headers)
      .filter(([name]) => requestHeaders.test(name) && !signatureHeaders.test(name))
      .map(([name, value]): HeaderPair => [name, String(value)]);
    const head = this.#sessions.sign(user, { method: request.method ?? '', target, headers });
    const transport = new BrowserTransport(request, response, { ...this.#context, head, client: user.client });
    // A transfer has no deadline. Like the S3 port, it needs a minimum rate, and ends if the browser is silent.
    allowSlowBody(request);
    response.setTimeout(limits.idleTimeoutMs, () => {
      if (transport.clientWait.isLongerThan(limits.idleTimeoutMs / 2)) transport.cut();
      else response.setTimeout(limits.idleTimeoutMs);
    });
    await this.#run(transport);
  }

  /** `signal` aborts when the browser leaves. */
  async serveArchive(user: User, response: ServerResponse, signal: AbortSignal): Promise<void> {
    using _ = this.#places.take(currentTeam());
    const { clock } = this.#context;
    const get = async (target: string, receiver?: Receiver) => {
      throwIfAborted(signal);
      // The signature alone would stay valid after a sign-out.
      const { user: current, ended } = await this.#sessions.examine(user, { signal }).catch(asUnconfirmed);
      if (ended === 'unconfirmed') return unconfirmedReply;
      if (current === undefined) throw new CopysetError('access.denied', 'Your session has ended');
      const head = this.#sessions.sign(user, { method: 'GET', target, headers: [] });
      const transport = new InnerTransport({ clock, limits, head, client: user.client, signal, receiver });
      await this.#run(transport);
      return transport.reply();
    };
    // Each write of the archive has a deadline of its own.
    allowSlowBody(user.request);
    response.setTimeout(0);
    await sendArchive({ clock, limits, signal, get }, user.url, response);
  }

  async #run(transport: Transport): Promise<void> {
    const running = new Exchange(this.#context, transport).run();
    this.#running.add(running);
    await running;
    this.#running.delete(running);
  }

  /** Resolves when no transfer uses the store any more. Their connections must have been closed. */
  async ended(): Promise<void> {
    await Promise.all(this.#running);
  }
}

function targetOf({ url, request: { method, headers } }: User): string {
  const target = url.searchParams.get('target') ?? '';
  if (!/^\/[!-~]*$/.test(target))
    throw new CopysetError('request.invalid', 'target must be the percent-encoded path and query of an S3 request');
  if (!destinations.includes(String(headers['sec-fetch-dest'] ?? 'empty')))
    throw new CopysetError('access.denied', 'An object cannot be used as a script, a style or a frame');
  // The root path also serves STS, which would hand the page credentials that it could keep.
  const { path, query } = splitTarget(target);
  if (path === '/' && (method !== 'GET' || parseQuery(query).has('Action')))
    throw new CopysetError('request.invalid', 'The path / can only list the buckets');
  return target;
}

/** An archive repeats a request with this reply, so that it outlasts a short outage of the catalog. */
const unconfirmedReply = {
  status: 503,
  body: utf8('<Error><Code>ServiceUnavailable</Code><Message>The session cannot be checked now</Message></Error>'),
};

function asUnconfirmed(error: unknown) {
  throwIfBug(error);
  return { user: undefined, ended: 'unconfirmed' } as const;
}
