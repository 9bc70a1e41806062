/** The routes under /session. Each takes JSON or nothing, and answers with JSON. */
import type { ServerResponse } from 'node:http';
import * as v from 'valibot';
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import { distrustBody } from '../../base/net/http-listener.ts';
import { parseJsonWithin } from '../../base/text/json.ts';
import { KiB, MiB } from '../../base/units.ts';
import { consolePaths, type Session, type SignedOut } from '../../contracts/admin/console-contract.ts';
import { teamOf } from '../../store/access/credentials.ts';
import { isFullAdministrator } from '../../store/access/decide.ts';
import { readBody } from '../admin/http/handle.ts';
import type { Authorizer } from '../s3/authorizer.ts';
import { contextOf } from '../s3/sender-context.ts';
import { askAgainCookie, setCookie } from './cookies.ts';
import type { ConsoleDependencies } from './dependencies.ts';
import { checkPermissions, placesOf } from './permissions.ts';
import { type Sessions, sessionMs, type User } from './sessions.ts';
import { s3UrlOf, share } from './share.ts';
import { SignIns } from './sign-in.ts';
import type { Visit } from './visit.ts';

type Route = (visit: Visit, response: ServerResponse, options: CallOptions) => Promise<unknown>;

const text = v.pipe(v.string(), v.maxLength(2048));
const maybeText = v.optional(text);
const signIn = v.union([v.strictObject({ accessKeyId: text, secretAccessKey: text }), v.strictObject({ link: text })]);
const permission = v.strictObject({ action: text, bucket: maybeText, key: maybeText, prefix: maybeText });
const permissions = v.pipe(v.array(permission), v.maxLength(200));
const seconds = v.pipe(v.number(), v.integer(), v.minValue(1));
const shareRequest = v.strictObject({ bucket: text, key: text, versionId: maybeText, seconds });

/** The keys are the method and the path. */
export function sessionRoutes(
  deps: ConsoleDependencies & { readonly authorizer: Authorizer },
  sessions: Sessions,
): ReadonlyMap<string, Route> {
  const signIns = new SignIns(deps);
  const signedOut: SignedOut = { isSignedIn: false, hasSingleSignOn: deps.signOn !== undefined };
  const routes: Readonly<Record<string, Route>> = {
    [`GET ${consolePaths.session}`]: async (visit, _, options) => {
      const { user, ended } = await sessions.examine(visit, options);
      return user === undefined ? { ...signedOut, ended } : describe(deps, user);
    },
    [`POST ${consolePaths.session}`]: async (visit, response, options) => {
      distrustBody(visit.request);
      const given = await readJson(visit, signIn, 8 * KiB);
      // A link works only once, but people click it again.
      const current = 'link' in given ? await sessions.find(visit, options) : undefined;
      if (current?.sender.identity.kind === 'root') return describe(deps, current);
      const accessKeyId = await signIns.verify(visit, given, options);
      const user = await sessions.start(visit, { source: { accessKeyId }, durationMs: sessionMs }, response);
      noteSession(deps, user, 'console:signIn');
      return describe(deps, user);
    },
    [`DELETE ${consolePaths.session}`]: async (visit, response) => {
      await sessions
        .end(visit, response, (user) => noteSession(deps, user, 'console:signOut'))
        .finally(() => signedOut.hasSingleSignOn && setCookie(visit, response, askAgainCookie));
      return signedOut;
    },
    [`POST ${consolePaths.permissions}`]: async (visit, _, options) =>
      checkPermissions(deps, await sessions.require(visit, options), await readJson(visit, permissions, MiB), options),
    [`POST ${consolePaths.share}`]: async (visit, _, options) =>
      share(deps, await sessions.require(visit, options), await readJson(visit, shareRequest), options),
  };
  return new Map(Object.entries(routes));
}

function describe(deps: ConsoleDependencies, user: User): Session {
  const { identity } = user.sender;
  return {
    isSignedIn: true,
    name: identity.session?.name ?? identity.accessKeyId,
    expiresAtMs: user.credentials.expiresAtMs,
    isAdministrator: isFullAdministrator(identity, contextOf(user.sender, {})),
    s3Url: s3UrlOf(deps, user),
    version: deps.version,
    places: placesOf(user),
  };
}

/** The error does not quote the body, which may contain a secret. */
async function readJson<T>({ request }: Visit, schema: v.GenericSchema<T>, maxBytes?: number): Promise<T> {
  const body = (await readBody(request, maxBytes)).toString();
  try {
    return v.parse(schema, parseJsonWithin(body, { maxDepth: 2, maxValues: 1024 }), { abortEarly: true });
  } catch {
    throw new CopysetError('request.invalid', `The body is not valid for ${request.url}`);
  }
}

/** Signing in never waits for the audit log, because an operator must be able to see why that is stuck. */
function noteSession({ audit }: ConsoleDependencies, { sender: { identity }, client }: User, action: string): void {
  audit.note({ who: identity.accessKeyId, action, result: 'ok', source: client.address }, teamOf(identity).team);
}
