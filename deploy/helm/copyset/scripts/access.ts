/** Creates and updates the access keys and the roles of the values. It never deletes or enables one. */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import type { AccessKeyStatus } from '../../../../src/contracts/admin/contract.ts';
import type { RoleStatus } from '../../../../src/contracts/admin/role-service.ts';
import { changeAccess } from './change-access.ts';
import { type Fields, get, readSecret, writeSecret } from './kubernetes.ts';
import type { Owner } from './ownership.ts';
import { type Key, type Pod, type Rights, type Role, release, type Word } from './release.ts';

type Credentials = { readonly accessKeyId: string; readonly secretAccessKey: string };

const readActions = [
  's3:GetBucketLocation',
  's3:GetBucketVersioning',
  's3:GetObject*',
  's3:ListBucket',
  's3:ListBucketVersions',
];
/** A writer can neither publish objects, nor delete old versions, nor change the settings of the bucket. */
const writeActions = [
  ...readActions,
  's3:AbortMultipartUpload',
  's3:DeleteObject',
  's3:DeleteObjectTagging',
  's3:ListBucketMultipartUploads',
  's3:ListMultipartUploadParts',
  's3:PutObject',
  's3:PutObjectTagging',
];
const adminActions = { 'read-only': ['admin:ReadOnly'], full: ['admin:*', 's3:*'] };
/** Where the documents tell applications to mount their Secret. */
const mountPath = '/etc/copyset';

function policyOf({ read = [], write = [], admin, policy }: Rights, policyId: string): string {
  const inBuckets = (names: string[]) => names.flatMap((name) => [`arn:aws:s3:::${name}`, `arn:aws:s3:::${name}/*`]);
  const statements = [...(policy?.Statement ?? [])];
  if (read.length > 0) statements.push({ Effect: 'Allow', Action: readActions, Resource: inBuckets(read) });
  if (write.length > 0) statements.push({ Effect: 'Allow', Action: writeActions, Resource: inBuckets(write) });
  if (admin !== undefined) statements.push({ Effect: 'Allow', Action: adminActions[admin], Resource: '*' });
  if (statements.length === 0) statements.push({ Effect: 'Deny', Action: '*', Resource: '*' });
  return JSON.stringify({ Version: '2012-10-17', Id: policyId, Statement: statements });
}

/**
 * A key that is in no Secret comes from an interrupted job, or its Secret was deleted while pods may still use it. So
 * it stays, and follows the values like its successor.
 */
export async function applyKey(pod: Pod, owner: Owner, name: string, wanted: Key): Promise<void> {
  const secret = await readSecret(wanted.secretName);
  const { AWS_ACCESS_KEY_ID: accessKeyId = '', AWS_SECRET_ACCESS_KEY: secretAccessKey = '' } = secret.fields;
  const keys = (await pod.copyset<AccessKeyStatus>('key', 'ls')).filter((key) => key.name === name);
  const current = keys.find((key) => key.accessKeyId === accessKeyId && secretAccessKey !== '');
  for (const key of keys.filter((each) => each === current || owner.mayOwn(each))) {
    const policy = policyOf(wanted, owner.idFor(key));
    await changeAccess(pod, key.policy !== policy, ['key', 'set', key.accessKeyId, '--policy', { file: policy }]);
    if (key !== current) console.log(`An older key of ${name} remains. To end it: copyset key rm ${key.accessKeyId}`);
  }
  if (current?.state === 'disabled')
    console.log(`The key ${name} stays disabled. To enable it: copyset key set ${accessKeyId} --enable`);
  const authorities = await readAuthorities(pod, wanted);
  const credentials = current
    ? { accessKeyId, secretAccessKey }
    : await pod.change<Credentials>('key', 'create', name, '--policy', { file: policyOf(wanted, owner.idFor()) });
  await writeSecret(secret, fieldsOf(credentials, wanted, authorities));
}

/** Returns the certificates that clients must trust, or an empty text if those of the system are enough. */
async function readAuthorities(pod: Pod, { useFleet, isForAdminApi }: Key): Promise<string> {
  const ofAuthority = 'cat /data/tls/authority.pem';
  const scripts = {
    none: 'true',
    site: ofAuthority,
    'site-admin': isForAdminApi ? ofAuthority : 'true',
    secret: 'cd /etc/copyset/tls && if [ -e ca.crt ]; then cat ca.crt; fi',
  };
  const ofSite = await pod.run(['sh', '-c', scripts[release.tls]]);
  const fleetPath = '/fleet-tls/ca.crt';
  return useFleet && existsSync(fleetPath) ? `${ofSite}\n${await readFile(fleetPath, 'utf8')}` : ofSite;
}

function fieldsOf({ accessKeyId, secretAccessKey }: Credentials, { useFleet }: Key, authorities: string): Fields {
  const { endpoint, region } = release;
  const fleetEndpoint = useFleet ? release.fleet?.endpoint : undefined;
  const bundle = authorities === '' ? undefined : `${mountPath}/ca.crt`;
  const profile = [
    '[default]',
    `aws_access_key_id = ${accessKeyId}`,
    `aws_secret_access_key = ${secretAccessKey}`,
    `endpoint_url = ${fleetEndpoint ?? endpoint}`,
    `region = ${region}`,
    ...(bundle === undefined ? [] : [`ca_bundle = ${bundle}`]),
  ];
  return {
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    AWS_ENDPOINT_URL: endpoint,
    AWS_ENDPOINT_URL_S3: fleetEndpoint,
    AWS_REGION: region,
    AWS_DEFAULT_REGION: region,
    AWS_CA_BUNDLE: bundle,
    NODE_EXTRA_CA_CERTS: bundle,
    'ca.crt': authorities || undefined,
    credentials: `${profile.join('\n')}\n`,
  };
}

export async function applyRole(pod: Pod, owner: Owner, name: string, role: Role): Promise<void> {
  const { groups = [], groupsClaim = 'groups' } = role;
  const trust = role.serviceAccounts === undefined ? await trustInProvider(pod, role) : await trustInCluster(pod, role);
  const found = (await pod.copyset<RoleStatus>('role', 'ls')).find((each) => each.name === name);
  const wanted = { ...trust, groups, groupsClaim, policy: policyOf(role, owner.idFor(found)) };
  if (found?.state === 'disabled')
    console.log(`The role ${name} stays disabled. To enable it: copyset role set ${name} --enable`);
  const differs = !isDeepStrictEqual({ ca: '', jwks: '', issuer: undefined, ...found }, { ...found, ...wanted });
  // An empty name clears a list, and an empty file removes the issuer's keys.
  const list = (flag: string, names: string[]) => (names.length > 0 ? names : ['']).map((each) => `${flag}=${each}`);
  const words: Word[] = ['--policy', { file: wanted.policy }, '--issuer-keys', { file: trust.jwks }];
  words.push(...list('--subject', trust.subjects), ...list('--audience', trust.audiences));
  words.push(...list('--group', groups), `--groups-claim=${groupsClaim}`);
  if (trust.issuer !== undefined) words.push(`--issuer=${trust.issuer}`);
  words.push('--issuer-ca', trust.ca === '' ? 'none' : { file: trust.ca });
  await changeAccess(pod, differs, ['role', found === undefined ? 'create' : 'set', name, ...words]);
}

async function trustInProvider(pod: Pod, { subjects = [], groups = [], ...role }: Role) {
  const { signOnIssuer } = await pod.status();
  const issuer = role.issuer ?? signOnIssuer;
  // The role would otherwise go on trusting its former issuer.
  if (issuer === undefined && subjects.length + groups.length > 0)
    throw new Error('Groups and subjects need a provider. Set the issuer of the role, or config.oidc-issuer.');
  const ofConsole = issuer === signOnIssuer && release.consoleClientId !== '' ? [release.consoleClientId] : [];
  return { issuer, subjects, audiences: role.audiences ?? ofConsole, ca: role.issuerCa ?? '', jwks: '' };
}

/** The authority ties the role to this cluster. The servers fetch the current keys, unless the role has a copy. */
async function trustInCluster(pod: Pod, { serviceAccounts = [], audiences = ['copyset'], copyClusterKeys }: Role) {
  const { issuer } = await get<{ issuer: string }>('/.well-known/openid-configuration');
  const jwks = copyClusterKeys ? JSON.stringify(await get('/openid/v1/jwks')) : '';
  const ca = await pod.run(['cat', '/etc/copyset/api-access/ca.crt']);
  const subjects = serviceAccounts.map((account) => `system:serviceaccount:${account}`);
  return { issuer, subjects, audiences, ca, jwks };
}
