/**
 * A session is a temporary credential in a cookie. The server signs the user's requests with it, and then checks them
 * like those of any client. So a session has the current permissions of its key or roles, and ends when they do.
 *
 *     cookie = sealed(access key id, secret, expiry) "." session token
 *
 * The secret is sealed, so a stolen cookie cannot sign requests to the S3 port.
 */

import type { ServerResponse } from 'node:http';
import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { settlesWithin } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import { assignRequestTo } from '../../base/teams/current-team.ts';
import type { SessionEnd } from '../../contracts/admin/console-contract.ts';
import { StepBudget } from '../../contracts/policy/step-budget.ts';
import { type HeaderPair, signHeaders } from '../../contracts/s3/sigv4/sign.ts';
import type { Identity } from '../../store/access/credentials.ts';
import { teamOf } from '../../store/access/credentials.ts';
import {
  type Grant,
  issueTemporaryCredentials,
  type TemporaryCredentials,
} from '../../store/access/temporary-credentials.ts';
import { hideInternals } from '../admin/key-gate.ts';
import { HeaderFields, type RequestHead } from '../s3/request.ts';
import type { Sender } from '../s3/sender-context.ts';
import { Authenticator } from '../s3/signature/authenticate.ts';
import { readCookie, setCookie } from './cookies.ts';
import type { ConsoleDependencies } from './dependencies.ts';
import type { Token } from './ended-tokens.ts';
import { seal, unseal } from './seal.ts';
import type { Visit } from './visit.ts';

export const sessionMs = 12 * 3_600_000;

const signOutMs = 5_000;
const retryMs = 250;
const maxRemembered = 100;

const cookie = { name: 'copyset-session', sameSite: 'Strict' } as const;

export type User = Visit & {
  readonly credentials: TemporaryCredentials;
  /** A request of this user, as the authenticator has accepted it. */
  readonly sender: Sender & { readonly identity: Exclude<Identity, { readonly kind: 'anonymous' }> };
};

export type S3Request = { readonly method: string; readonly target: string; readonly headers: readonly HeaderPair[] };

export class Sessions {
  readonly #deps: ConsoleDependencies;
  readonly #authenticator: Authenticator;
  readonly #stopping = new AbortController();
  /** The sign-outs that the catalog has yet to record, by the temporary access key id. */
  readonly #ending = new Map<string, Promise<void>>();
  /** The root key's sessions that began here while the catalog was silent. Only these work without it. */
  readonly #unchecked = new BoundedMap<string, true>(maxRemembered);

  constructor(deps: ConsoleDependencies) {
    this.#deps = deps;
    this.#authenticator = new Authenticator(deps);
  }

  /** Starts a session, and sets its cookie. The caller has verified that the visitor may have it. */
  async start(visit: Visit, grant: Grant, response: ServerResponse): Promise<User> {
    const credentials = await issueTemporaryCredentials(this.#deps, grant);
    const { accessKeyId, secretAccessKey, sessionToken, expiresAtMs } = credentials;
    const sealed = seal(this.#deps, [accessKeyId, secretAccessKey, expiresAtMs].join(' '), `cookie ${sessionToken}`);
    const user = await this.#authenticate(visit, credentials, {});
    if (user.sender.identity.kind === 'root') {
      this.#unchecked.set(accessKeyId, true);
      await this.#hasEnded(user, {});
    }
    setCookie(visit, response, { ...cookie, value: `${sealed}.${sessionToken}`, durationMs: grant.durationMs });
    return user;
  }

  /**
   * Deletes the cookie. Copies of it are refused from now on. Rejects with `kv.unreachable` if the catalog does not
   * record that soon; the attempts then go on. `onEnded` is called when a valid session has ended.
   */
  async end(visit: Visit, response: ServerResponse, onEnded: (user: User) => void): Promise<void> {
    setCookie(visit, response, { ...cookie, value: '', durationMs: 0 });
    const credentials = this.credentialsOf(visit);
    if (credentials === undefined) return;
    const { accessKeyId: id } = credentials;
    this.#unchecked.delete(id);
    const record = () => this.#recordEnd(visit, credentials, onEnded).finally(() => this.#ending.delete(id));
    const ending = this.#ending.getOrInsertComputed(id, record);
    if (await settlesWithin(ending, signOutMs, { clock: this.#deps.clock })) return await ending;
    throw unrecorded('this node goes on trying; if it stops first, a copy of the cookie stays valid');
  }

  async #recordEnd(visit: Visit, credentials: TemporaryCredentials, onEnded: (user: User) => void): Promise<void> {
    const { endedTokens, clock } = this.#deps;
    const { signal } = this.#stopping;
    const attempt = async () => {
      const user = await this.#userOf(visit, credentials, { signal });
      const isNew = user !== undefined && (await endedTokens.end(tokenOf(user), { signal }));
      if (user !== undefined && isNew === true) onEnded(user);
      return isNew;
    };
    while ((await attempt().catch(throwIfBug)) === undefined) {
      if (this.#ending.size > maxRemembered) throw unrecorded('a copy of the cookie stays valid until it expires');
      await clock.sleep(retryMs, { signal });
    }
  }

  /** Gives up the sign-outs that the catalog has not recorded. */
  async stop(): Promise<void> {
    this.#stopping.abort(new CopysetError('closed', 'the server is stopping'));
    await Promise.allSettled(this.#ending.values());
  }

  /** Resolves with undefined if the visitor has no valid session, or one of the root key that may have ended. */
  async find(visit: Visit, options: CallOptions): Promise<User | undefined> {
    return (await this.examine(visit, options)).user;
  }

  /** Like `find`, but also says why the session in a cookie is not valid. */
  async examine(visit: Visit, options: CallOptions): Promise<{ readonly user?: User; readonly ended?: SessionEnd }> {
    const credentials = this.credentialsOf(visit);
    // A new root key can make the cookie unreadable.
    if (credentials === undefined) return readCookie(visit, cookie) ? { ended: 'revoked' } : {};
    if (this.#ending.has(credentials.accessKeyId)) return { ended: 'signed_out' };
    const user = await this.#userOf(visit, credentials, options);
    if (user === undefined)
      return { ended: credentials.expiresAtMs <= this.#deps.clock.wallMs() ? 'expired' : 'revoked' };
    const hasEnded = await this.#hasEnded(user, options);
    return hasEnded === false ? { user } : { ended: hasEnded ? 'signed_out' : 'unconfirmed' };
  }

  /** Resolves with undefined if only the catalog could say, and it does not. */
  async #hasEnded(user: User, options: CallOptions): Promise<boolean | undefined> {
    const { endedTokens } = this.#deps;
    const token = tokenOf(user);
    if (user.sender.identity.kind !== 'root') return await endedTokens.has(token, options).catch(hideInternals);
    const hasEnded = await endedTokens.hasIfKnown(token, options);
    // From now on another node can end the session without this one's knowledge.
    if (hasEnded !== undefined) this.#unchecked.delete(token.id);
    return this.#unchecked.has(token.id) ? false : hasEnded;
  }

  #userOf(visit: Visit, credentials: TemporaryCredentials, options: CallOptions): Promise<User | undefined> {
    return this.#authenticate(visit, credentials, options).catch((error: unknown) =>
      isCopysetError(error, 'access.denied') ? undefined : hideInternals(error),
    );
  }

  /** Like `find`, but rejects with the error that has the status 401. */
  async require(visit: Visit, options: CallOptions): Promise<User> {
    const user = await this.find(visit, options);
    if (user !== undefined) return user;
    const details = { what: 'session', hint: 'sign in again' };
    throw new CopysetError('access.denied', 'You are not signed in, or your session has ended', { details });
  }

  /** The credentials in the cookie. They were issued by this site, but may not be valid any more. */
  credentialsOf(visit: Visit): TemporaryCredentials | undefined {
    const [, sealed = '', sessionToken = ''] = /^([^.]*)\.(.*)$/.exec(readCookie(visit, cookie) ?? '') ?? [];
    const [accessKeyId, secretAccessKey = '', expiry] =
      unseal(this.#deps, sealed, `cookie ${sessionToken}`)?.split(' ') ?? [];
    if (accessKeyId === undefined) return undefined;
    return { accessKeyId, secretAccessKey, sessionToken, expiresAtMs: Number(expiry) };
  }

  /** Signs a request as the user. Policies see the browser's User-Agent. */
  sign({ request, url, credentials }: Omit<User, 'sender'>, { method, target, headers }: S3Request): RequestHead {
    const { s3, clock } = this.#deps;
    const agent = request.headers['user-agent'];
    const all: HeaderPair[] = [['host', url.host], ...headers];
    if (agent !== undefined) all.push(['user-agent', agent]);
    const signer = { ...credentials, region: s3.region };
    const signing = { signer, atMs: clock.wallMs(), payloadHash: 'UNSIGNED-PAYLOAD' };
    const signed = signHeaders({ method, target, headers: all }, signing);
    return { method, target, headers: new HeaderFields(signed.headers.flat()) };
  }

  async #authenticate(visit: Visit, credentials: TemporaryCredentials, options: CallOptions): Promise<User> {
    const head = this.sign({ ...visit, credentials }, { method: 'GET', target: '/', headers: [] });
    const { identity, ...proof } = await this.#authenticator.authenticate({ head, query: new Map() }, options);
    assert(identity.kind !== 'anonymous', 'a signed request has a sender');
    assignRequestTo(teamOf(identity).team);
    const circumstances = {
      client: visit.client,
      nowMs: this.#deps.clock.wallMs(),
      accountId: this.#deps.accountId(),
    };
    return { ...visit, credentials, sender: { ...proof, identity, ...circumstances, steps: new StepBudget() } };
  }
}

function tokenOf({ sender, credentials: { accessKeyId, expiresAtMs } }: User): Token {
  return { scope: `sessions of ${sender.identity.accessKeyId}`, id: accessKeyId, expiresAtMs };
}

function unrecorded(hint: string): CopysetError {
  const message = 'The cookie is deleted, but the catalog has not recorded the end of the session';
  return new CopysetError('kv.unreachable', message, { details: { hint } });
}
