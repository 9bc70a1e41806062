/** The operations of STS: AssumeRole, AssumeRoleWithWebIdentity and GetCallerIdentity. */

import { hash } from 'node:crypto';
import type { CallOptions } from '../../../base/async/abort.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import type { ByteSource } from '../../../base/streams/byte-source.ts';
import { copiesOf } from '../../../base/streams/byte-stages.ts';
import { assignRequestTo } from '../../../base/teams/current-team.ts';
import { StepBudget } from '../../../contracts/policy/step-budget.ts';
import { splitTarget } from '../../../contracts/s3/sigv4/canonical.ts';
import type { XmlFields } from '../../../contracts/s3/write-xml.ts';
import {
  type FoundRole,
  findRole,
  type Identity,
  type Role,
  rootArn,
  type Session,
  teamOf,
} from '../../../store/access/credentials.ts';
import { mayAssumeRoles } from '../../../store/access/decide.ts';
import { type Grant, issueTemporaryCredentials } from '../../../store/access/temporary-credentials.ts';
import { describeClaims, holderOf, isTrusted, type JwtClaims } from '../../openid/jwt-claims.ts';
import type { TokenVerifier } from '../../openid/token-verifier.ts';
import type { AuthorizerOptions } from '../authorizer.ts';
import { isoTime } from '../fields/values.ts';
import type { RequestRecord } from '../http/request-record.ts';
import type { Reply } from '../operation.ts';
import type { RequestHead } from '../request.ts';
import { contextOf } from '../sender-context.ts';
import { type Authenticated, Authenticator } from '../signature/authenticate.ts';
import type { Client } from '../trusted-proxies.ts';
import { stsError, stsReply } from './protocol.ts';

export type StsCall = CallOptions & {
  readonly head: RequestHead;
  readonly client: Client;
  readonly source: ByteSource;
  readonly requestId: string;
  /** Gets what the logs and metrics need, as soon as it is known. */
  readonly outcome: { -readonly [Field in 'operation' | 'action' | 'accessKeyId' | 'team']?: RequestRecord[Field] };
  /** Call this before an authorized change. It waits while the audit queue is full, or rejects with `busy`. */
  readonly beginChange: () => Promise<void> | undefined;
};

type Request = StsCall & { readonly parameters: URLSearchParams; readonly bodySha256: string };
type Signed = Authenticated & { readonly identity: Exclude<Identity, { readonly kind: 'anonymous' }> };

/** The body is read before its sender is known. AWS allows 20,000 characters for a token and 2,048 for a policy. */
const maxBodyBytes = 32 * 1024;
const defaultSessionSeconds = 3600;
/** The reason can name internal addresses, and the sender's token has not been verified. */
const unreachableIssuer =
  "The keys of the token's issuer cannot be fetched. The audit log of the server has the reason";

export class TokenService {
  readonly #options: AuthorizerOptions;
  readonly #authenticator: Authenticator;
  #verifier: Promise<TokenVerifier> | undefined;

  constructor(options: AuthorizerOptions) {
    this.#options = options;
    this.#authenticator = new Authenticator({ ...options, service: 'sts' });
  }

  async serve(call: StsCall): Promise<Reply> {
    const body = await readBody(call.source);
    const parameters = new URLSearchParams(`${splitTarget(call.head.target).query}&${body.toString()}`);
    const request = { ...call, parameters, bodySha256: hash('sha256', body) };
    const operations: Readonly<Record<string, () => Promise<XmlFields>>> = {
      AssumeRole: () => this.#assumeRole(request),
      AssumeRoleWithWebIdentity: () => this.#assumeRoleWithWebIdentity(request),
      GetCallerIdentity: () => this.#getCallerIdentity(request),
    };
    const [operation, run] = Object.entries(operations).find(([name]) => name === parameters.get('Action')) ?? [];
    if (run === undefined || operation === undefined)
      throw stsError('InvalidAction', `This action is not supported; use one of ${Object.keys(operations).join(', ')}`);
    Object.assign(call.outcome, { operation, action: `sts:${operation}` });
    return stsReply(operation, await run(), call.requestId);
  }

  async #getCallerIdentity(request: Request): Promise<XmlFields> {
    const { identity: sender } = await this.#authenticate(request);
    const Account = this.#options.accountId();
    if (sender.kind === 'root') return { Arn: rootArn(Account), UserId: Account, Account };
    if (sender.kind === 'user') return { Arn: sender.users[0].arn, UserId: sender.accessKeyId, Account };
    const { Arn, AssumedRoleId } = this.#roleUser(sender.roles[0], sender.session ?? {});
    return { Arn, UserId: AssumedRoleId, Account };
  }

  async #assumeRole(request: Request): Promise<XmlFields> {
    requireRole(request.parameters);
    const signed = await this.#authenticate(request);
    const { kind, accessKeyId, session } = signed.identity;
    const asked = readRoleRequest(request.parameters, 'ExternalId');
    if (session !== undefined)
      throw stsError(
        'AccessDenied',
        'Temporary credentials cannot assume a role, because that would extend their life',
      );
    const { clock, accountId } = this.#options;
    const circumstances = { client: request.client, nowMs: clock.wallMs(), accountId: accountId() };
    const context = contextOf({ ...signed, ...circumstances, steps: new StepBudget() }, {});
    if (!mayAssumeRoles(signed.identity, context))
      throw stsError('AccessDenied', `The policy of access key ${accessKeyId} or of a parent denies sts:AssumeRole`);
    const found = await findRole(this.#options.credentials, asked.name, { signal: request.signal });
    if (found === undefined || !(kind === 'root' || found.role.trust?.accessKeys.includes(accessKeyId)))
      throw notAuthorized(`Access key ${accessKeyId}`, 'AssumeRole', asked);
    return this.#issue(found, { ...asked, holder: accessKeyId, accessKeyId }, request);
  }

  async #assumeRoleWithWebIdentity(request: Request): Promise<XmlFields> {
    requireRole(request.parameters);
    const asked = readRoleRequest(request.parameters, 'WebIdentityToken');
    // Clients send the content of the token's file as it is, with its last line break.
    const token = request.parameters.get('WebIdentityToken')?.trim() ?? '';
    if (token === '') throw stsError('ValidationError', 'WebIdentityToken is missing');
    const { clock, issuers } = this.#options;
    this.#verifier ??= import('../../openid/token-verifier.ts').then((it) => new it.TokenVerifier(clock, issuers));
    const verifier = await this.#verifier;
    const unverified = readToken(verifier, token);
    // Every later refusal is the same to the sender, who must not learn whether the role exists.
    const refuse = (reason: string) => notAuthorized('The token', 'AssumeRoleWithWebIdentity', asked, reason);
    const found = await findRole(this.#options.credentials, asked.name, { signal: request.signal });
    const trust = found?.role.trust;
    if (found === undefined) throw refuse('the role does not exist or is disabled');
    if (trust?.issuer === undefined) throw refuse('the role trusts no issuer');
    const claims = await verifier.verify(token, { ...trust, issuer: trust.issuer }).catch((error: unknown) => {
      if (!isCopysetError(error, 'openid.unreachable', 'access.denied')) throw error;
      const isForRole = trust.audiences.some((each) => [unverified.aud].flat().includes(each));
      // Clients retry this error. Only a token that claims all that the role asks for gets it.
      if (error.code === 'openid.unreachable' && isForRole && isTrusted(trust, unverified))
        throw stsError('IDPCommunicationError', error.message, unreachableIssuer);
      throw refuse(error.message);
    });
    const holder = holderOf(claims);
    request.outcome.accessKeyId = `${found.role.accessKeyId}/${holder}`;
    if (!isTrusted(trust, claims)) throw refuse(`the role does not trust ${describeClaims([trust], claims)}`);
    return {
      ...(await this.#issue(found, { ...asked, holder, subject: claims.sub }, request)),
      SubjectFromWebIdentityToken: claims.sub,
      Provider: trust.issuer,
      Audience: trust.audiences.find((audience) => [claims.aud].flat().includes(audience)),
    };
  }

  async #authenticate({ head, bodySha256, signal, outcome }: Request): Promise<Signed> {
    const signed = head.headers.has('authorization')
      ? await this.#authenticator.authenticateWithBody(head, bodySha256, { signal })
      : undefined;
    if (signed === undefined || signed.identity.kind === 'anonymous')
      throw stsError('MissingAuthenticationToken', 'This request must be signed in the Authorization header');
    outcome.accessKeyId = signed.identity.accessKeyId;
    outcome.team = teamOf(signed.identity).team;
    assignRequestTo(outcome.team);
    return { ...signed, identity: signed.identity };
  }

  async #issue(
    { credential, role }: FoundRole,
    asked: RoleRequest & { readonly holder: string; readonly subject?: string; readonly accessKeyId?: string },
    { signal, outcome, beginChange }: Request,
  ): Promise<XmlFields> {
    const { holder, sessionName, subject, accessKeyId, policy } = asked;
    const longest = role.trust?.maxSessionSeconds ?? defaultSessionSeconds;
    const { seconds = Math.min(defaultSessionSeconds, longest) } = asked;
    if (seconds > longest)
      throw stsError('ValidationError', `DurationSeconds exceeds the longest session of this role, ${longest} seconds`);
    const { credentials: all, clock } = this.#options;
    // The token is bound to the role as it was checked, so that it ends if the role's sessions were ended since.
    const find: typeof all.find = async (id, options) => (id === role.accessKeyId ? credential : all.find(id, options));
    const grant: Grant = {
      source: { roles: [role.name], holder, sessionName, subject, accessKeyId },
      durationMs: seconds * 1000,
      policy,
    };
    const deps = { credentials: { find }, clock, random: systemRandom };
    const issued = await issueTemporaryCredentials(deps, grant, { signal }).catch(refuseLargeToken);
    outcome.accessKeyId = `${role.accessKeyId}/${holder}`;
    outcome.team ??= teamOf(credential.identity).team;
    await beginChange();
    return {
      Credentials: {
        AccessKeyId: issued.accessKeyId,
        SecretAccessKey: issued.secretAccessKey,
        SessionToken: issued.sessionToken,
        Expiration: isoTime(issued.expiresAtMs),
      },
      AssumedRoleUser: this.#roleUser(role, { sessionName, userId: subject ?? sessionName }),
    };
  }

  #roleUser({ accessKeyId, name }: Role, { sessionName, userId }: Partial<Session>) {
    const Arn = `arn:aws:sts::${this.#options.accountId()}:assumed-role/${name}/${sessionName}`;
    return { Arn, AssumedRoleId: `${accessKeyId}:${userId}` };
  }
}

async function readBody(source: ByteSource): Promise<Buffer> {
  const pieces: Uint8Array[] = [];
  let bytes = 0;
  for await (const copy of copiesOf(source)) {
    pieces.push(copy.bytes);
    bytes += copy.bytes.byteLength;
    if (bytes > maxBodyBytes) throw stsError('ValidationError', `The request is larger than ${maxBodyBytes} bytes`);
  }
  return Buffer.concat(pieces);
}

/** Only the audit log gets `cause`. */
function notAuthorized(who: string, operation: string, { roleArn }: RoleRequest, cause?: string) {
  const reason = 'the role does not exist, is disabled or does not trust it';
  const shown = `${who} is not authorized to perform sts:${operation} on ${roleArn}: ${reason}`;
  if (cause === undefined) return stsError('AccessDenied', shown);
  return stsError('AccessDenied', `${roleArn}: ${cause}`, `${shown}. The audit log of the server has the reason`);
}

/** The parameters that AssumeRole and AssumeRoleWithWebIdentity share, with the limits of AWS. */
type RoleRequest = {
  readonly roleArn: string;
  readonly name: string;
  readonly sessionName: string;
  readonly seconds: number | undefined;
  readonly policy: string | undefined;
};

const sharedParameters = ['Action', 'Version', 'RoleArn', 'RoleSessionName', 'DurationSeconds', 'Policy'];

/**
 * `own` is the operation's further parameter. Others are refused, because ignoring `PolicyArns` would grant more than
 * was asked for. The account in the ARN is ignored: a store has only one, and its id changes when it joins a group.
 */
function readRoleRequest(parameters: URLSearchParams, own: string): RoleRequest {
  for (const [name, value] of parameters) {
    if (value === '' || name === own || sharedParameters.includes(name)) continue;
    throw invalid(`The parameter ${name.slice(0, 64)} is not supported`);
  }
  const roleArn = parameters.get('RoleArn') ?? '';
  const [, name] = /^arn:aws:iam::\d{12}:role\/([\w+=,.@-]{1,64})$/.exec(roleArn) ?? [];
  if (name === undefined)
    throw invalid('RoleArn must be arn:aws:iam::ACCOUNT:role/NAME, as `copyset role ls` shows it');
  const sessionName = parameters.get('RoleSessionName') ?? '';
  if (!/^[\w+=,.@-]{2,64}$/.test(sessionName))
    throw invalid('RoleSessionName must have 2 to 64 letters, digits and the characters + = , . @ _ -');
  const duration = parameters.get('DurationSeconds');
  if (duration !== null && (!/^\d{3,9}$/.test(duration) || Number(duration) < 900))
    throw invalid('DurationSeconds must be at least 900');
  const seconds = duration === null ? undefined : Number(duration);
  return { roleArn, name, sessionName, seconds, policy: parameters.get('Policy') ?? undefined };
}

/** MinIO's clients send no role. Their signatures may be malformed as well, so this check comes first. */
function requireRole(parameters: URLSearchParams): void {
  if (parameters.get('RoleArn')) return;
  throw invalid(
    'A request without RoleArn is not supported. Create a role with `copyset role create`, and send its ARN',
  );
}

function invalid(message: string) {
  return stsError('ValidationError', message);
}

function readToken(verifier: TokenVerifier, token: string): JwtClaims {
  try {
    return verifier.readUnverified(token);
  } catch (error) {
    if (!isCopysetError(error, 'access.denied')) throw error;
    const code = error.details.what === 'expired_token' ? 'ExpiredTokenException' : 'InvalidIdentityToken';
    throw stsError(code, error.message);
  }
}

function refuseLargeToken(error: unknown): never {
  const isTooLarge = isCopysetError(error, 'request.invalid') && error.details.what === 'session_token';
  throw isTooLarge ? stsError('PackedPolicyTooLarge', error.message) : error;
}
