/** Gives a real MinIO users, groups and service accounts, and compares what it and Copyset allow them. */
import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { expect } from 'vitest';
import { type Ask, S3Client, type S3Target } from './client.ts';

type Shell = (script: string) => Promise<string>;

const buckets = ['team-logs', 'team-data', 'homes'];
const objects = ['top', 'ann/file', 'bob/file', 'secret/file'];
const arns = (...patterns: readonly string[]) => patterns.map((pattern) => `arn:aws:s3:::${pattern}`);
const allow = (Action: unknown, ...patterns: string[]) => ({ Effect: 'Allow', Action, Resource: arns(...patterns) });
const deny = (Action: unknown, ...patterns: string[]) => ({ ...allow(Action, ...patterns), Effect: 'Deny' });
const home = `\${aws:username}/*`;

const policies = {
  team: [allow('s3:*', 'team-*'), deny(['s3:GetObject', 's3:DeleteObject'], 'team-data/secret/*')],
  home: [
    allow('s3:*', `homes/${home}`),
    { ...allow('s3:ListBucket', 'homes'), Condition: { StringLike: { 's3:prefix': home } } },
  ],
  narrow: [allow(['s3:GetObject', 's3:ListBucket'], 'team-data/*'), allow('s3:*', `homes/${home}`, 'homes/bob/*')],
  office: [{ ...deny('s3:*', 'team-logs/*'), Condition: { NotIpAddress: { 'aws:SourceIp': '10.0.0.0/8' } } }],
  tagged: [{ ...deny('s3:GetObject', 'team-logs/*'), Condition: { StringLike: { 'aws:Referer': '*' } } }],
};

const someActions = fc.subarray(
  `* Get* Put* Delete* List* *Object GetObject GetObjectVersion PutObject DeleteObject DeleteObjectVersion ListBucket
  ListBucketVersions GetBucketPolicy PutBucketPolicy GetObjectTagging GetObjectVersionTagging PutObjectTagging
  PutObjectVersionTagging DeleteObjectVersionTagging GetObjectAttributes GetObjectVersionAttributes CreateBucket
  ListAllMyBuckets`
    .split(/\s+/)
    .map((name) => `s3:${name}`),
  { minLength: 1, maxLength: 5 },
);
const someResources = fc.subarray(
  arns('*', '*/*', 'team-*', '*-logs', '*-logs/*', 'team-data', 'team-data/', 'homes/*', `homes/${home}`, '*/top'),
  { minLength: 1, maxLength: 3 },
);
/** There is no `NotAction`, because this version of MinIO cannot export it. */
const statement = (Effect: string) =>
  fc.record({ Effect: fc.constant(Effect), Action: someActions, Resource: someResources });
const randomPolicy = fc
  .tuple(fc.array(statement('Allow'), { minLength: 1, maxLength: 3 }), fc.array(statement('Deny'), { maxLength: 1 }))
  .map((lists) => lists.flat());
const randomUsers = Array.from({ length: 8 }, (_, at) => `random${at}`);
/** Those of the users, and then those of their service accounts. */
const randomPolicies = await fc.sample(randomPolicy, {
  numRuns: 2 * randomUsers.length,
  seed: 1,
  plugins: [fc.unbiased()],
});

/** These keys must keep their everyday rights. */
const working = ['ann', 'bob', 'ann-app', 'bob-app', 'root-app', 'reader@example.com'];
const others = ['idle', 'gone', 'gone-app', 'off-app', 'former', 'admin', 'picky'];
const allKeys = [...working, ...others, ...randomUsers.flatMap((user) => [user, `${user}-app`])];

/** `shell` has `mc` with the alias `minio`. */
export async function createKeys(shell: Shell, root: string): Promise<void> {
  const documents = [...Object.entries(policies), ...randomPolicies.map((each, at) => [`random${at}`, each] as const)];
  const user = (name: string, ...attached: readonly string[]) => [
    `mc admin user add minio ${name} secret-of-${name}`,
    ...attached.map((policy) => `mc admin policy attach minio ${policy} --user ${name}`),
  ];
  const account = (parent: string, name: string, flags = '') =>
    `mc admin user svcacct add minio ${parent} --access-key ${name} --secret-key secret-of-${name} ${flags}`;
  const nextWeek = new Date(Date.now() + 7 * 86_400_000).toISOString().slice(0, 10);
  const lines = [
    ...documents.flatMap(([name, Statement]) => [
      `echo '${JSON.stringify({ Version: '2012-10-17', Statement })}' > ${name}.json`,
      `mc admin policy create minio ${name} ${name}.json`,
    ]),
    ...[
      user('ann', 'home'),
      user('bob', 'home', 'office'),
      user('reader@example.com', 'readonly'),
      user('idle'),
    ].flat(),
    ...[user('gone', 'readwrite'), user('former', 'home'), user('admin', 'consoleAdmin')].flat(),
    ...user('picky', 'readwrite', 'tagged'),
    'mc admin group add minio team ann bob; mc admin policy attach minio team --group team',
    'mc admin group add minio old former; mc admin policy attach minio readwrite --group old',
    account('ann', 'ann-app', `--policy narrow.json --expiry ${nextWeek}`),
    ...[account('bob', 'bob-app'), account('bob', 'off-app'), account('gone', 'gone-app')],
    account(root, 'root-app', '--policy narrow.json'),
    'mc admin group disable minio old; mc admin user disable minio gone; mc admin user svcacct disable minio off-app',
    ...randomUsers.flatMap((name, at) => [
      ...user(name, name),
      account(name, `${name}-app`, `--policy random${at + randomUsers.length}.json`),
    ]),
  ];
  await shell(lines.join('\n'));
}

export async function fillBuckets(owner: S3Client): Promise<void> {
  for (const bucket of buckets) {
    await owner.createBucket(bucket);
    for (const key of objects) await owner.put(bucket, key, Buffer.from('x'));
  }
}

const tags = '<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>';

function withBody(method: string, target: string, text: string): Ask {
  const headers = [['content-md5', createHash('md5').update(text).digest('base64')]] as const;
  return { method, target, headers, body: Buffer.from(text) };
}

function everydayRequests(bucket: string, key: string): Ask[] {
  const object = `/${bucket}/${key}`;
  return [
    ...['GET', 'HEAD'].map((method) => ({ method, target: object })),
    { method: 'GET', target: `${object}?versionId=null` },
    { method: 'GET', target: `/${bucket}?list-type=2&prefix=${encodeURIComponent(key)}` },
    { method: 'POST', target: `${object}?uploads=` },
    withBody('PUT', object, 'x'),
    { method: 'DELETE', target: `${object}-missing` },
  ];
}

const settings = `accelerate acl cors encryption lifecycle location logging notification object-lock policy policyStatus
  replication requestPayment tagging uploads versioning versions website`.split(/\s+/);

/** No request changes what a later one may do. */
function otherRequests(bucket: string, key: string): Ask[] {
  const object = `/${bucket}/${key}`;
  const ofVersion = (query: string) => [`${object}?${query}=`, `${object}?${query}=&versionId=null`];
  const copy = (from: string, target: string): Ask => ({
    method: 'PUT',
    target,
    headers: [['x-amz-copy-source', from]],
  });
  return [
    { method: 'GET', target: '/' },
    ...['GET', 'HEAD', 'PUT', 'DELETE'].map((method) => ({ method, target: `/${bucket}` })),
    { method: 'PUT', target: `/${bucket}`, headers: [['x-amz-bucket-object-lock-enabled', 'true']] },
    ...settings.map((setting) => ({ method: 'GET', target: `/${bucket}?${setting}=` })),
    ...['encryption', 'lifecycle', 'policy', 'tagging'].map((it) => ({
      method: 'DELETE',
      target: `/${bucket}?${it}=`,
    })),
    ...[`/${bucket}?acl=`, ...ofVersion('acl')].map(
      (target): Ask => ({ method: 'PUT', target, headers: [['x-amz-acl', 'private']] }),
    ),
    ...['acl', 'tagging', 'retention', 'legal-hold'].flatMap(ofVersion).map((target) => ({ method: 'GET', target })),
    ...ofVersion('attributes').map(
      (target): Ask => ({ method: 'GET', target, headers: [['x-amz-object-attributes', 'ETag']] }),
    ),
    ...[`/${bucket}?tagging=`, ...ofVersion('tagging')].map((target) => withBody('PUT', target, tags)),
    ...ofVersion('tagging').map((target) => ({ method: 'DELETE', target })),
    { method: 'DELETE', target: `${object}-missing?versionId=null` },
    withBody('POST', `/${bucket}?delete=`, `<Delete><Object><Key>${key}-missing</Key></Object></Delete>`),
    ...[object, `${object}?versionId=null`].map((source) => copy(source, '/homes/ann/copy')),
    copy('/team-logs/top', `${object}-copy`),
  ];
}

const everywhere = (requests: typeof otherRequests) =>
  buckets.flatMap((bucket) => objects.flatMap((key) => requests(bucket, key)));

/** Each request has its own connection, because MinIO closes some without notice. */
async function allows(target: S3Target, request: Ask): Promise<boolean> {
  using client = new S3Client(target);
  const { status, body } = await client.ask(request).catch((cause: unknown) => {
    throw new Error(`${target.endpoint} did not answer ${request.method} ${request.target}`, { cause });
  });
  return status !== 403 && !body.includes('<Code>AccessDenied</Code>');
}

/** Sends 200 random requests of each key to both stores, and all everyday requests of the keys that must work. */
export async function compareRights(endpoints: { readonly minio: string; readonly copyset: string }): Promise<void> {
  const everyday = everywhere(everydayRequests);
  const anyRequest = fc.constantFrom(...everyday, ...everywhere(otherRequests));
  const [gained, lost, used] = [new Set<string>(), new Set<string>(), new Set<string>()];
  for (const [seed, accessKeyId] of allKeys.entries()) {
    const key = { accessKeyId, secretAccessKey: `secret-of-${accessKeyId}` };
    const minio = { ...key, endpoint: endpoints.minio };
    const copyset = { ...key, endpoint: endpoints.copyset };
    const needed = working.includes(accessKeyId) ? everyday : [];
    const random = await fc.sample<Ask>(anyRequest, { numRuns: 200, seed, plugins: [fc.unbiased()] });
    for (const request of [...needed, ...random]) {
      const [before, after] = await Promise.all([allows(minio, request), allows(copyset, request)]);
      const text = `${accessKeyId}: ${request.method} ${request.target} ${request.headers?.join() ?? ''}`;
      if (after) used.add(accessKeyId);
      if (after && !before) gained.add(text);
      if (before && !after && needed.includes(request)) lost.add(text);
    }
  }
  expect({ gained: [...gained], lost: [...lost] }).toEqual({ gained: [], lost: [] });
  expect([...used]).toEqual(expect.arrayContaining([...working, 'admin', 'picky']));
}
