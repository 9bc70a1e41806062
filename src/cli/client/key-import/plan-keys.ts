/** Decides which access keys stand for the users and service accounts of MinIO. */
import { createHash } from 'node:crypto';
import type { AccessKeyStatus } from '../../../contracts/admin/contract.ts';
import {
  accessKeyIdRules,
  isAccessKeyId,
  isSecretKey,
  secretKeyRules,
} from '../../../contracts/s3/access-key-syntax.ts';
import type { IamExport, ServiceAccount } from './read-export.ts';
import { denyAll, type Translation, translatePolicies } from './translate-policy.ts';

type Wanted = Translation & {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly name: string;
  readonly parent?: string;
  readonly isEnabledInMinio: boolean;
  /** Why the key must not be created yet. A later import could not give rights to one that exists. */
  readonly whyNot?: string;
};

export type PlannedKey = Wanted & {
  /** A key that `exists` is never changed. One that is `refused` is not created. */
  readonly result: 'active' | 'disabled' | 'exists' | 'refused';
};

type Situation = {
  readonly existing: readonly AccessKeyStatus[];
  /** The root user of MinIO. The export does not say who that is. */
  readonly minioRoot: string | undefined;
};

/** Each user comes before its service accounts. */
export function planKeys(iam: IamExport, { existing, minioRoot }: Situation): PlannedKey[] {
  const wanted = [
    ...[...iam.users].map(([id, user]) => keyOfUser(iam, id, user)),
    ...[...iam.svcaccts].map(([id, account]) => keyOfServiceAccount(iam, id, account, minioRoot)),
  ];
  // An equal id proves nothing, because a user of MinIO can choose that of a service account.
  const identityOf = ({ accessKeyId, name, parent }: Wanted | AccessKeyStatus) =>
    JSON.stringify([accessKeyId, name, parent]);
  const imported = new Set(wanted.map(identityOf));
  const store = {
    keys: new Map(existing.map((key) => [key.accessKeyId, key])),
    otherNames: new Set(existing.filter((key) => !imported.has(identityOf(key))).map(({ name }) => name)),
    isRepeated: existing.some((key) => imported.has(identityOf(key))),
    planned: new Map<string, PlannedKey>(),
  };
  for (const key of wanted) store.planned.set(key.accessKeyId, planKey(key, store));
  return [...store.planned.values()];
}

type Store = {
  readonly keys: ReadonlyMap<string, AccessKeyStatus>;
  /** The names of the keys that are not in the export. */
  readonly otherNames: ReadonlySet<string>;
  /** Whether the store has a key of the export. One that it lacks may then have been deleted, as after a leak. */
  readonly isRepeated: boolean;
  readonly planned: ReadonlyMap<string, PlannedKey>;
};

function planKey(key: Wanted, { keys, otherNames, isRepeated, planned }: Store): PlannedKey {
  const present = keys.get(key.accessKeyId);
  if (present !== undefined) return { ...key, result: 'exists', problems: differences(key, present) };
  const refuse = (problem: string): PlannedKey => ({ ...key, result: 'refused', problems: [problem] });
  if (key.whyNot !== undefined) return refuse(key.whyNot);
  if (!isAccessKeyId(key.accessKeyId)) return refuse(`an id must have ${accessKeyIdRules}`);
  if (!isSecretKey(key.secretAccessKey)) return refuse(`a secret must have ${secretKeyRules}`);
  const parent = key.parent === undefined ? undefined : planned.get(key.parent);
  if (parent?.result === 'refused') return refuse(`its user ${key.parent} is refused`);

  const problems = [...key.problems];
  if (isRepeated) problems.push('an earlier import may have created it; do not enable it if it was deleted here');
  if (parent?.result === 'exists' && parent.problems.length > 0)
    problems.push(`it would get the rights that the key ${key.parent} has here, which differ from those in MinIO`);
  if (parent === undefined && otherNames.has(key.name))
    problems.push(`another key has the name ${key.name}, so both would get what bucket policies grant to that name`);
  return { ...key, problems, result: key.isEnabledInMinio && problems.length === 0 ? 'active' : 'disabled' };
}

function differences(key: Wanted, present: AccessKeyStatus): string[] {
  return [
    (present.policy !== key.policy || present.parent !== key.parent) && 'it has other rights here than in MinIO',
    present.state === 'active' && !key.isEnabledInMinio && 'it is active here, but disabled in MinIO',
  ].filter((difference) => difference !== false);
}

function keyOfUser(iam: IamExport, user: string, account: { secretKey: string; status: string }): Wanted {
  const groups = [...iam.groups].filter(([, { members }]) => members.includes(user));
  const disabled = groups.filter(([, { status }]) => status !== 'enabled').map(([name]) => name);
  const policiesOf = (mapping: { readonly policy: string } | undefined) => {
    const names = (mapping?.policy.split(',') ?? []).map((name) => name.trim()).filter((name) => name !== '');
    return names.map((name) => [`policy ${name}`, iam.policies.get(name)] as const);
  };
  const ofGroups = (names: readonly string[]) => names.flatMap((name) => policiesOf(iam.group_mappings.get(name)));
  const enabled = groups.map(([name]) => name).filter((name) => !disabled.includes(name));
  const documents = new Map([...policiesOf(iam.user_mappings.get(user)), ...ofGroups(enabled)]);
  // Disabling a group takes rights away in MinIO, so it must not lift the group's denials here.
  const { policy, problems } = translatePolicies(documents, { user, onlyDenials: new Map(ofGroups(disabled)) });
  return {
    accessKeyId: user,
    secretAccessKey: account.secretKey,
    name: nameOf(user),
    policy,
    problems: [
      ...problems,
      ...disabled.map((name) => `its group ${name} is disabled, so MinIO may refuse it everything`),
    ],
    isEnabledInMinio: account.status === 'enabled',
  };
}

const allowAll = { Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }] };

/** With these claims, the rights of a service account come from an identity provider. */
const externalClaims = ['ldapUser', 'roleArn', 'iss', 'sub', 'policy'];

/** The key of the user becomes the parent, so a request must be allowed by both policies, as in MinIO. */
function keyOfServiceAccount(iam: IamExport, id: string, account: ServiceAccount, minioRoot?: string): Wanted {
  const { parent: user, claims, sessionPolicy, expiration } = account;
  const key = {
    accessKeyId: id,
    secretAccessKey: account.secretKey,
    name: nameOf(user),
    isEnabledInMinio: account.status === 'on' || account.status === 'enabled',
  };
  const withoutRights = (problem: string) => ({ ...key, policy: denyAll, problems: [problem] });
  if (externalClaims.some((claim) => claims.has(claim)))
    return withoutRights(`its user ${user} belongs to LDAP or OpenID, so the file does not have its rights`);
  if (!iam.users.has(user) && user !== minioRoot) {
    const whyNot = `its user ${user} is not in the file; if that is MinIO's root user, name it in --minio-root`;
    return { ...withoutRights(whyNot), whyNot };
  }

  const isBlank = sessionPolicy != null && !sessionPolicy.Version && sessionPolicy.Statement == null;
  const inherits = isBlank || (sessionPolicy == null && claims.get('sa-policy') === 'inherited-policy');
  const documents = new Map([['its own policy', inherits ? allowAll : (sessionPolicy ?? undefined)]]);
  // MinIO writes the year 1970 or the year 1 for "never".
  const expiresAtMs = expiration != null && expiration > 0 ? expiration : undefined;
  const translation = translatePolicies(documents, { user, expiresAtMs });
  return { ...key, ...translation, ...(iam.users.has(user) && { parent: user }) };
}

/** A name allows fewer characters than an id. The hash keeps two users from getting the same name. */
function nameOf(user: string): string {
  const plain = user.replaceAll(/[^\w+=,.@-]/g, '_');
  if (plain === user && user.length <= 64) return user;
  return `${plain.slice(0, 55)}-${createHash('sha256').update(user).digest('hex').slice(0, 8)}`;
}
