/**
 * Single sign-on for the console:
 *
 * 1. /session/sso seals the secrets of the attempt into a cookie, and sends the browser to the provider.
 * 2. The provider sends it back to /session/sso/callback, on any node of the site.
 * 3. The person gets a session with every role that trusts the provider, the client, and the subject or a group.
 *
 * A failure leads to the sign-in page with a `SignOnError`. The details go to the audit log only.
 */
import type { ServerResponse } from 'node:http';
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import { consolePaths, type SignOnError } from '../../contracts/admin/console-contract.ts';
import { teamOf } from '../../store/access/credentials.ts';
import { maxRolesInSession } from '../../store/access/temporary-credentials.ts';
import { describeClaims, holderOf, isTrusted, type JwtClaims } from '../openid/jwt-claims.ts';
import { type Attempt, SignOn } from '../openid/sign-on.ts';
import { askAgainCookie, readCookie, setCookie } from './cookies.ts';
import type { ConsoleDependencies, SignOnDependencies } from './dependencies.ts';
import { seal, unseal } from './seal.ts';
import type { Sessions } from './sessions.ts';
import type { Visit } from './visit.ts';

type Pending = Attempt & { readonly next: string; readonly expiresAtMs: number };

const attemptMs = 15 * 60_000;
const maxNextLength = 2048;
/** The provider's redirect comes from another site, and a strict cookie would not be sent with it. */
const cookie = { name: 'copyset-sign-on', sameSite: 'Lax' } as const;

export class SingleSignOn {
  readonly #deps: ConsoleDependencies & SignOnDependencies;
  readonly #sessions: Sessions;
  readonly #provider: SignOn;

  constructor(deps: ConsoleDependencies & SignOnDependencies, sessions: Sessions) {
    this.#deps = deps;
    this.#sessions = sessions;
    this.#provider = new SignOn(deps.settings, deps.clock);
  }

  /** Serves both paths. The response is always a redirect. */
  async serve(visit: Visit, response: ServerResponse, options: CallOptions): Promise<void> {
    const isCallback = visit.url.pathname === consolePaths.signOnCallback;
    const step = isCallback ? this.#finish(visit, response, options) : this.#begin(visit, response);
    const location = await step.catch((error: unknown) => this.#refuse(visit, toCopysetError(error)));
    response.writeHead(303, { location }).end();
  }

  async #begin(visit: Visit, response: ServerResponse): Promise<string> {
    const { consoleUrl = visit.url.origin, clock } = this.#deps;
    const asksAgain = readCookie(visit, askAgainCookie) !== undefined;
    const { url, attempt } = await this.#provider.begin(consoleUrl + consolePaths.signOnCallback, { asksAgain });
    const pending: Pending = { ...attempt, next: nextOf(visit), expiresAtMs: clock.wallMs() + attemptMs };
    const value = seal(this.#deps, JSON.stringify(pending), cookie.name);
    setCookie(visit, response, { ...cookie, value, durationMs: attemptMs });
    return url.href;
  }

  async #finish(visit: Visit, response: ServerResponse, options: CallOptions): Promise<string> {
    const { clock, settings, audit, count } = this.#deps;
    const text = unseal(this.#deps, readCookie(visit, cookie) ?? '', cookie.name);
    const pending = text === undefined ? undefined : (JSON.parse(text) as Pending);
    if (pending?.state !== visit.url.searchParams.get('state') || pending.expiresAtMs <= clock.wallMs())
      throw refused('expired', 'This browser has not begun the attempt, or it has taken too long');
    setCookie(visit, response, { ...cookie, value: '', durationMs: 0 });
    const claims = await this.#provider.finish(pending, visit.url.search);
    const roles = await this.#rolesOf(claims, options).catch((error: unknown) => {
      setCookie(visit, response, askAgainCookie);
      throw error;
    });
    setCookie(visit, response, { ...askAgainCookie, durationMs: 0 });
    const durationMs = 1000 * Math.min(...roles.map(({ maxSessionSeconds }) => maxSessionSeconds));
    const source = { roles: roles.map(({ name }) => name), holder: holderOf(claims), subject: claims.sub };
    const { identity } = (await this.#sessions.start(visit, { source, durationMs }, response)).sender;
    const who = identity.accessKeyId;
    const input = { issuer: settings.issuer, subject: claims.sub };
    audit.note(
      { who, action: 'console:signIn', input, result: 'ok', source: visit.client.address },
      teamOf(identity).team,
    );
    count('ok');
    return pending.next;
  }

  async #rolesOf(claims: JwtClaims, options: CallOptions) {
    const { issuer, clientId } = this.#deps.settings;
    const candidates = (await this.#deps.listRoles(options)).filter(
      (role) => role.state === 'active' && role.issuer === issuer && role.audiences.includes(clientId),
    );
    const roles = candidates.filter((role) => isTrusted(role, claims));
    if (roles.length === 0)
      throw refused('no_role', `No role trusts ${describeClaims(candidates, claims)}`, holderOf(claims));
    if (roles.length <= maxRolesInSession) return roles;
    throw refused('too_many_roles', `Subject ${claims.sub} has more than ${maxRolesInSession} roles`, holderOf(claims));
  }

  #refuse({ client }: Visit, error: CopysetError): string {
    if (error.kind === 'bug' || error.code === 'request.aborted') throw error;
    const result = error.kind === 'request' ? 'refused' : 'failed';
    const { who = 'anonymous', signOn = result === 'failed' ? 'unavailable' : 'refused' } = error.details;
    const entry = { who: String(who), action: 'console:signIn', reason: error.message, source: client.address };
    this.#deps.audit.note({ ...entry, result });
    this.#deps.count(result);
    return `/?error=${String(signOn)}`;
  }
}

/** Returns the path of a page of the console. To a browser, two slashes at its start would name another host. */
function nextOf({ url }: Visit): string {
  const next = URL.parse(url.searchParams.get('next') ?? '/', url.origin);
  if (next?.origin !== url.origin || !/^\/(?!\/|session\b|s3$)/.test(next.pathname)) return '/';
  const path = next.pathname + next.search;
  return path.length > maxNextLength || next.searchParams.has('error') ? '/' : path;
}

function refused(signOn: SignOnError, message: string, who = 'anonymous'): CopysetError {
  return new CopysetError('access.denied', message, { details: { signOn, who } });
}
