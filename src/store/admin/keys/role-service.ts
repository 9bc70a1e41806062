/** The admin operations on roles, which are stored as access keys (see catalog/access-keys.ts). */

import * as v from 'valibot';
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { isLoopback } from '../../../base/net/loopback.ts';
import { limitFields } from '../../../contracts/admin/operations.ts';
import type { RoleService, RoleStatus, RoleTrust } from '../../../contracts/admin/role-service.ts';
import type { LimitChange } from '../../../contracts/admin/teams.ts';
import { parseKeyPolicy } from '../../../contracts/policy/policy.ts';
import { roleArn, SecretBox } from '../../access/credentials.ts';
import {
  type AccessKeyRecord,
  addAccessKey,
  changeAccessKey,
  findAccessKey,
  isRefused,
  isRoleId,
  listRoles,
  roleId,
  roleName,
  switchKey,
} from '../../catalog/access-keys.ts';
import { newAccessKey } from '../../startup/directory/root-key.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { checkName, setKey } from './access-key-service.ts';
import { changedLimits } from './limit-changes.ts';
import { removeEverywhere, requireConfirmed, requireCurrentKeys } from './revoke.ts';

type Dependencies = Pick<ServiceDependencies, 'storage' | 'account' | 'dataKey' | 'group' | 'signOn' | 'kubernetes'>;

/** By default, a session can last for a working day. */
const nobody: RoleTrust = { accessKeys: [], groups: [], subjects: [], audiences: [], maxSessionSeconds: 8 * 3600 };

/** A role must fit into one commit together with its policy. */
const maxTrustLength = 32 * 1024;

/** Read-only administrators can list roles, so a key must have neither a private nor a shared part (RFC 7518). */
const publicKey = v.looseObject({ kty: v.string(), d: v.optional(v.never()), k: v.optional(v.never()) });
const publicKeySet = v.pipe(v.string(), v.parseJson(), v.object({ keys: v.pipe(v.array(publicKey), v.nonEmpty()) }));

export function roleService(deps: Dependencies): RoleService {
  const { storage, account, dataKey, group } = deps;
  const { random, stamps, clock } = storage.context;
  const kv = group.keyCatalog;
  const newSecret = (id: string) => {
    const box = new SecretBox({ dataKey, rootSecret: account().key.secretAccessKey });
    return box.encrypt(id, newAccessKey(random).secretAccessKey, random);
  };
  const statusOf = (record: AccessKeyRecord): RoleStatus => {
    const { unknownFields: _, ...trust } = { unknownFields: [], ...nobody, ...record.trust };
    const { createdAtMs, policy, limits, isDisabled, isDisabledHere } = record;
    const name = roleName(record.accessKeyId);
    const state = isRefused(record) ? 'disabled' : 'active';
    const isDisabledOnlyHere = (isDisabledHere === true && isDisabled !== true) || undefined;
    const arn = roleArn(account().accountId, name);
    return { name, arn, state, isDisabledOnlyHere, createdAtMs, policy, limits, ...trust };
  };
  return {
    createRole: async ({ name, policy, ...given }, options = {}) => {
      checkName(name);
      parseKeyPolicy(policy);
      await requireCurrentKeys(deps, options);
      await checkKeys(deps, given, options);
      const [id, trust] = [roleId(name), changedTrust(deps, nobody, given)];
      const { modifiedAtMs: createdAtMs } = stamps.next();
      const limits = changedLimits(undefined, given);
      const record = { accessKeyId: id, name: id, createdAtMs, encryptedSecret: newSecret(id), policy, trust, limits };
      await addAccessKey(kv, record, options);
      await group.confirmKeys(options);
      return statusOf(record);
    },
    listRoles: async (_, options) => (await listRoles(kv, options)).map(statusOf),
    setRole: async ({ name, policy, enabled, endSessions, ...given }, options = {}) => {
      const accessKeyId = roleId(name);
      if (policy === undefined && endSessions !== true && Object.keys(given).length === 0)
        return statusOf(await setKey(deps, { accessKeyId, ...(enabled !== undefined && { enabled }) }, options));
      if (policy !== undefined) parseKeyPolicy(policy);
      await checkKeys(deps, given, options);
      const change = (old: AccessKeyRecord) => ({
        trust: changedTrust(deps, old.trust ?? nobody, given),
        limits: changedLimits(old.limits, given),
        ...(policy !== undefined && { policy }),
        ...(enabled !== undefined && switchKey(old, { enabled, nowMs: clock.wallMs() })),
        ...(endSessions && { encryptedSecret: newSecret(accessKeyId) }),
      });
      const record = await changeAccessKey(kv, accessKeyId, change, options);
      const changesTrust = Object.keys(given).some((field) => limitFields.every((limit) => limit !== field));
      if (policy !== undefined || enabled === false || endSessions === true || changesTrust)
        await requireConfirmed(deps, accessKeyId, options);
      else await group.confirmKeys(options);
      return statusOf(record);
    },
    removeRole: async ({ name }, options = {}) => (await removeEverywhere(deps, roleId(name), options)).map(statusOf),
  };
}

async function checkKeys({ storage }: Dependencies, { accessKeys = [] }: Partial<RoleTrust>, options: CallOptions) {
  for (const id of accessKeys) {
    if (isRoleId(id)) throw invalid('accessKeys', 'A role cannot assume another role');
    await findAccessKey(storage.context.kv, id, options);
  }
}

function changedTrust(deps: Dependencies, old: RoleTrust, input: Partial<RoleTrust> & LimitChange): RoleTrust {
  const { maxRequests: _requests, maxReadBytes: _read, maxWriteBytes: _write, ...given } = input;
  // The keys of a former issuer must not be able to sign for the new one.
  const hasNewIssuer = given.issuer !== undefined && given.issuer !== old.issuer;
  const merged = { ...old, ...(hasNewIssuer && { ca: undefined, jwks: undefined }), ...given };
  const usesTokens = merged.groups.length + merged.subjects.length > 0;
  const usual = usesTokens && merged.issuer === undefined ? defaultIssuer(deps, merged) : undefined;
  const issuer = merged.issuer ?? usual?.issuer;
  const audiences = merged.audiences.length > 0 ? merged.audiences : defaultAudiences(deps, issuer);
  const ca = merged.ca || usual?.ca;
  const [groupsClaim, jwks] = [merged.groupsClaim, merged.jwks].map((text) => text || undefined);
  const trust = { ...merged, issuer, audiences, groupsClaim, ca, jwks };
  if (usesTokens && issuer === undefined)
    throw invalid('issuer', 'Groups and subjects need the URL of their OpenID provider: give --issuer');
  if (usesTokens && audiences.length === 0)
    throw invalid('audiences', 'Give the audience that tokens must name with --audience, such as `copyset`');
  if (issuer !== undefined && !isIssuerUrl(issuer))
    throw invalid('issuer', 'The issuer must be an https URL without a password or a query, exactly as in its tokens');
  if (ca !== undefined && (!ca.includes('-----BEGIN CERTIFICATE-----') || ca.includes('PRIVATE KEY')))
    throw invalid('ca', 'The CA must be one or more certificates in PEM format, without a private key');
  if (jwks !== undefined && !v.is(publicKeySet, jwks))
    throw invalid('jwks', 'The key set must be JSON of the form {"keys": [...]}, with public keys only');
  if (JSON.stringify(trust).length > maxTrustLength)
    throw invalid('subjects', `The lists, the CA and the key set of a role may have ${maxTrustLength} bytes together`);
  return trust;
}

function defaultIssuer({ signOn, kubernetes }: Dependencies, { groups, subjects }: RoleTrust) {
  const accounts = subjects.filter((subject) => subject.startsWith('system:serviceaccount:'));
  if (accounts.length === 0) return { issuer: signOn?.issuer, ca: undefined };
  if (accounts.length === subjects.length + groups.length) return kubernetes;
  throw invalid('subjects', 'A role trusts one issuer, so create one role for service accounts and another for people');
}

function defaultAudiences({ signOn, kubernetes }: Dependencies, issuer: string | undefined): readonly string[] {
  if (issuer === undefined) return [];
  if (issuer === signOn?.issuer) return [signOn.clientId];
  return issuer === kubernetes?.issuer ? ['copyset'] : [];
}

function isIssuerUrl(text: string): boolean {
  const url = URL.parse(text);
  if (url === null || /[?#@\s]/.test(text)) return false;
  return url.protocol === 'https:' || (url.protocol === 'http:' && isLoopback(url.hostname));
}

function invalid(field: string, message: string): CopysetError {
  return new CopysetError('request.invalid', message, { details: { field } });
}
