/**
 * Admits calls of the admin API that arrive over the network. They are signed like S3 requests, so that any S3 signer
 * works, but only in the strictest form: in the Authorization header, and with the hash of the body.
 */

import type { IncomingMessage } from 'node:http';
import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { RecentIds } from '../../base/collections/recent-ids.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import { isLoopback } from '../../base/net/loopback.ts';
import { assignRequestTo } from '../../base/teams/current-team.ts';
import type { Authenticated, Authorize, Gate } from '../../contracts/admin/caller.ts';
import type { AccessKeyService } from '../../contracts/admin/contract.ts';
import { operations } from '../../contracts/admin/operations.ts';
import { StepBudget } from '../../contracts/policy/step-budget.ts';
import type { Credentials } from '../../store/access/credentials.ts';
import { teamOf } from '../../store/access/credentials.ts';
import type { AccessOf } from '../s3/bucket-policies.ts';
import { HeaderFields, type RequestHead } from '../s3/request.ts';
import { contextOf } from '../s3/sender-context.ts';
import { Authenticator, unverifiedAccessKeyId } from '../s3/signature/authenticate.ts';
import { type Client, peerOf, TrustedProxies } from '../s3/trusted-proxies.ts';
import { type RequireAllowedPaths, rightsOf } from './authorize.ts';

export type KeyGateOptions = {
  readonly credentials: Credentials;
  readonly accountId: () => string;
  readonly keys: Pick<AccessKeyService, 'listKeys'>;
  readonly accessOf: AccessOf;
  readonly requireAllowedPaths: RequireAllowedPaths;
  readonly trustedProxies: readonly string[];
  readonly clock: Clock;
};

/** The number of signatures that are remembered for each key, and the number of such keys. */
const remembered = { idsPerScope: 1_000, scopes: 100 };

export function keyGate(options: KeyGateOptions): Gate {
  const proxies = new TrustedProxies(options.trustedProxies);
  const deps = { ...options, authenticator: new Authenticator(options), used: new RecentIds(remembered) };
  return ({ method = '', url: target = '', rawHeaders, socket }: IncomingMessage) => {
    const head = { method, target, headers: new HeaderFields(rawHeaders) };
    const client = proxies.clientOf(peerOf(socket), head.headers);
    const caller = {
      who: unverifiedAccessKeyId(head) ?? 'anonymous',
      source: client.address,
      authenticate: (call: CallOptions) => authenticate(deps, { head, client, caller }, call),
    };
    return caller;
  };
}

type Dependencies = KeyGateOptions & {
  readonly authenticator: Authenticator;
  /** The signatures of the latest changes, by access key id. */
  readonly used: RecentIds;
};

type Request = { readonly head: RequestHead; readonly client: Client; readonly caller: { who: string } };

async function authenticate(
  deps: Dependencies,
  { head, client, caller }: Request,
  options: CallOptions,
): Promise<Authenticated> {
  if (!client.isSecure && client.otherAddresses !== undefined)
    throw denied(
      'Calls through a proxy need TLS',
      'list the proxy in trusted-proxies, and let it set X-Forwarded-Proto',
    );
  if (!client.isSecure && !isLoopback(client.address))
    throw denied('Calls from other machines need TLS', 'give the server admin-tls-cert and admin-tls-key');
  if (head.target.includes('?')) throw denied('The admin API accepts no query', 'sign in the Authorization header');
  const sender = await deps.authenticator.authenticate({ head, query: new Map() }, options).catch(hideInternals);
  const { identity, mode, seed } = sender;
  if (identity.kind === 'anonymous' || seed === undefined)
    throw denied('The admin API needs an access key', 'sign the request with Signature Version 4');
  if (mode.kind !== 'hashed') throw denied('The body must be signed', 'send its SHA-256 in x-amz-content-sha256');
  // The audit log relies on the unverified id, so a header must not be able to name two keys.
  if (unverifiedAccessKeyId(head) !== (identity.session ?? identity).accessKeyId)
    throw denied('The Authorization header is ambiguous', 'begin it with the Credential');
  caller.who = identity.accessKeyId;
  assignRequestTo(teamOf(identity).team);
  const circumstances = { client, nowMs: deps.clock.wallMs(), accountId: deps.accountId() };
  const context = contextOf({ ...sender, ...circumstances, steps: new StepBudget() }, {});
  const rights = rightsOf({ ...deps, identity, context });
  const authorize: Authorize = async (call, callOptions) => {
    if (call.bodySha256 !== mode.sha256)
      throw new CopysetError('request.digest_mismatch', 'The body does not match x-amz-content-sha256');
    const input = await rights.authorize(call, callOptions);
    if (operations[call.name].changes) useOnce(deps.used, identity.accessKeyId, seed.signature);
    return input;
  };
  return { ...rights, authorize };
}

/** The sender is still unknown, so it must not learn the paths and addresses that errors of the catalog contain. */
export function hideInternals(cause: unknown): never {
  if (toCopysetError(cause).kind === 'request') throw cause;
  const details = { hint: 'the log of the server says why; the root key also works without the catalog' };
  throw new CopysetError('kv.unreachable', 'The access key cannot be checked now', { cause, details });
}

/**
 * Refuses a change that this process has seen before. TLS is what keeps requests from being recorded; this only makes
 * one that has leaked, for instance into the log of a proxy, harder to use during the 15 minutes that it is valid.
 */
function useOnce(used: RecentIds, accessKeyId: string, signature: string): void {
  if (used.has(accessKeyId, signature))
    throw denied('This signature was used before', 'sign each call anew, with a random header such as x-copyset-nonce');
  used.add(accessKeyId, signature);
}

function denied(message: string, hint: string): CopysetError {
  return new CopysetError('access.denied', message, { details: { hint } });
}
