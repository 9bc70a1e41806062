/** Routes the requests of browsers on the admin listener. See docs/design/access.md. */
import type { ServerResponse } from 'node:http';
import { TLSSocket } from 'node:tls';
import type { CallOptions } from '../../base/async/abort.ts';
import { type CopysetError, toCopysetError, toWire } from '../../base/errors.ts';
import { currentTeam } from '../../base/teams/current-team.ts';
import type { Gate } from '../../contracts/admin/caller.ts';
import { consolePaths } from '../../contracts/admin/console-contract.ts';
import { pathPrefix, statusOf } from '../../contracts/admin/wire.ts';
import { rightsOf } from '../admin/authorize.ts';
import type { BrowserServer } from '../admin/http/server.ts';
import { contextOf } from '../s3/sender-context.ts';
import { TrustedProxies } from '../s3/trusted-proxies.ts';
import type { ConsoleDependencies } from './dependencies.ts';
import { Pages, sendText } from './pages.ts';
import { sessionRoutes } from './session-routes.ts';
import { Sessions } from './sessions.ts';
import { Transfers } from './transfers.ts';
import { requireOwnOrigin, requireSafeTransport, type Visit, visitOf } from './visit.ts';

/** Only the page itself and its assets replace some of these. */
const commonHeaders = new Map([
  ['cache-control', 'no-store'],
  ['content-security-policy', "default-src 'none'; frame-ancestors 'none'"],
  ['cross-origin-opener-policy', 'same-origin'],
  ['cross-origin-resource-policy', 'same-origin'],
  ['referrer-policy', 'no-referrer'],
  ['x-content-type-options', 'nosniff'],
]);

export function createConsole(deps: ConsoleDependencies): BrowserServer {
  const proxies = new TrustedProxies(deps.trustedProxies);
  const sessions = new Sessions(deps);
  const transfers = new Transfers(deps, sessions);
  const pages = new Pages(deps);
  const routes = sessionRoutes({ ...deps, authorizer: transfers.s3Api.authorizer }, sessions);
  const adminApi = deps.adminApi(sessionGate(deps, sessions, proxies));
  const { signOn } = deps;
  const singleSignOn =
    signOn && import('./single-sign-on.ts').then((it) => new it.SingleSignOn({ ...deps, ...signOn }, sessions));

  const serve = async (visit: Visit, response: ServerResponse): Promise<void> => {
    const { request, url } = visit;
    if (url.pathname.startsWith(pathPrefix)) return adminApi(request, response);
    requireSafeTransport(visit, deps.consoleUrl);
    const hungUp = new AbortController();
    response.once('close', () => hungUp.abort());
    const options = { signal: hungUp.signal };
    const route = routes.get(`${request.method} ${url.pathname}`);
    if (route !== undefined) {
      requireOwnOrigin(visit);
      return sendJson(response, 200, await route(visit, response, options));
    }
    // These navigations come from other sites, so the state protects them instead of a check of their origin.
    const isSignOn = url.pathname === consolePaths.singleSignOn || url.pathname === consolePaths.signOnCallback;
    if (isSignOn && singleSignOn !== undefined && request.method === 'GET')
      return (await singleSignOn).serve(visit, response, options);
    const isArchive = url.pathname === consolePaths.archive && request.method === 'GET';
    if (url.pathname === consolePaths.s3 || isArchive) {
      requireOwnOrigin(visit);
      const user = await sessions.require(visit, options);
      using _ = deps.running.take(currentTeam());
      return await (isArchive
        ? transfers.serveArchive(user, response, hungUp.signal)
        : transfers.serve(user, response));
    }
    if (request.method === 'GET' || request.method === 'HEAD') return pages.serve(visit, response);
    return adminApi(request, response);
  };

  return {
    handle: async (request, response) => {
      const visit = visitOf(request, proxies);
      await serve(visit, response.setHeaders(commonHeaders)).catch((thrown: unknown) => {
        const error = toCopysetError(thrown);
        if (error.kind === 'bug' && !response.closed) deps.log.error('Console request failed.', { error });
        refuse(visit, response, error);
      });
    },
    ended: async () => void (await Promise.all([transfers.ended(), sessions.stop()])),
  };
}

/** Admits the calls of the admin API that carry a session. They are authorized and audited like signed ones. */
function sessionGate(deps: ConsoleDependencies, sessions: Sessions, proxies: TrustedProxies): Gate {
  return (request) => {
    const visit = visitOf(request, proxies);
    const caller = {
      who: 'anonymous',
      source: visit.client.address,
      authenticate: async (options: CallOptions) => {
        requireSafeTransport(visit, deps.consoleUrl);
        requireOwnOrigin(visit);
        const { sender } = await sessions.require(visit, options);
        const { identity } = sender;
        caller.who = identity.accessKeyId;
        return rightsOf({ ...deps, identity, context: contextOf(sender, {}) });
      },
    };
    return caller;
  };
}

/** A person who has opened a page gets text. The console's script gets JSON. */
function refuse({ request }: Visit, response: ServerResponse, error: CopysetError): void {
  if (response.headersSent) return void breakOff(response);
  // The rest of a refused upload is not worth receiving.
  if (!request.complete) response.setHeader('connection', 'close');
  const status = statusOf(error);
  const text = `${error.message}.\n\nHint: ${String(error.details.hint ?? error.hint)}.\n`;
  if (request.headers.accept?.includes('text/html')) sendText(response, status, text);
  else sendJson(response, status, { error: toWire(error) });
}

/** In HTTP/1.0, which some proxies speak, a normal close means that the body is complete. Node cannot reset TLS. */
function breakOff(response: ServerResponse): void {
  const { socket } = response;
  if (socket?.remotePort !== undefined && !socket.destroyed && !(socket instanceof TLSSocket)) socket.resetAndDestroy();
  response.destroy();
}

function sendJson(response: ServerResponse, status: number, body: unknown): void {
  response.writeHead(status, { 'content-type': 'application/json' }).end(`${JSON.stringify(body)}\n`);
}
