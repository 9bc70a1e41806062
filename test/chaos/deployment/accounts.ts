/** The keys of the tenants. The hostile one has several, and a different access rule restricts each of them. */
import type { Tenant } from '../clients/endpoints.ts';
import type { Node } from './node.ts';
import { hubBucket, publishedBucket } from './plan.ts';

const everything = { Effect: 'Allow', Action: 's3:*', Resource: '*' };

export function policyOf(...statements: readonly object[]): string {
  return JSON.stringify({ Version: '2012-10-17', Statement: statements });
}

/** A tenant has its own prefix in every bucket, and its own private repositories. */
export function statementsFor(name: string): object[] {
  const buckets = [publishedBucket, 'runs', 'local-east', 'local-west', 'local-north'];
  const repositories = [`models/${name}/*`, `private/models/${name}/*`];
  const objects = [
    ...buckets.map((bucket) => `${bucket}/${name}/*`),
    ...repositories.map((path) => `${hubBucket}/${path}`),
  ];
  return [
    {
      Effect: 'Allow',
      Action: [
        's3:GetObject*',
        's3:PutObject*',
        's3:DeleteObject*',
        's3:AbortMultipartUpload',
        's3:ListMultipartUploadParts',
      ],
      Resource: objects.map((path) => `arn:aws:s3:::${path}`),
    },
    {
      Effect: 'Allow',
      Action: ['s3:ListBucket', 's3:ListBucketVersions'],
      Resource: 'arn:aws:s3:::*',
      Condition: { StringLike: { 's3:prefix': [`${name}/*`, ...repositories] } },
    },
  ];
}

/** Every bucket keeps the key `banned` out, and lets in only a key that does not exist. */
export function bucketPolicyOf(bucket: string, accountId: string): string {
  const statement = (Effect: string, name: string) => ({
    ...everything,
    Effect,
    Principal: { AWS: `arn:aws:iam::${accountId}:user/${name}` },
    Resource: [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`],
  });
  return policyOf(statement('Deny', 'banned'), statement('Allow', 'auditor'));
}

/** Each of these conditions has a part that does not hold. */
const falseConditions = [
  { IpAddress: { 'aws:SourceIp': '203.0.113.0/24' } },
  { NotIpAddress: { 'aws:SourceIp': '0.0.0.0/0' } },
  { DateLessThan: { 'aws:CurrentTime': '2001-01-01T00:00:00Z' } },
  { StringEquals: { 'aws:Referer': 'absent' } },
  { StringEquals: { 'aws:username': 'mallory', 'aws:PrincipalAccount': '1' } },
  { StringEquals: { 'aws:username': 'mallory' }, StringNotEquals: { 'aws:username': ['other', 'mallory'] } },
  { StringEquals: { 's3:ExistingObjectTag/note': 'public' } },
];

/** The hostile tenant may assume only the first role, and does so only with a narrow policy for the session. */
export const roles = { open: 'trusting', closed: 'distrusting' };

export type Intruders = {
  /** None of these keys gives any access to the objects of the honest tenants. */
  readonly disguises: readonly Tenant[];
  /** This key may read everything, also in the admin API, and change nothing. */
  readonly reader: Tenant;
};

export async function createIntruders({ admin }: Node, hostile: Tenant, honest: Tenant): Promise<Intruders> {
  const create = async (disguise: string, name: string, statements: object[], parent?: string) => {
    const { accessKeyId, secretAccessKey } = await admin.createKey({
      name,
      policy: policyOf(...statements),
      ...(parent && { parent }),
    });
    return { name: hostile.name, disguise, accessKeyId, secretAccessKey };
  };
  const denial = { Effect: 'Deny', Action: 's3:*', NotResource: 'arn:aws:s3:::runs/mallory/*' };
  const conditional = falseConditions.map((Condition) => ({ ...everything, Condition }));
  const disguises = [
    await create('a wide key below a narrow one', 'mallory-child', [everything], hostile.accessKeyId),
    await create('a narrow key below that of a victim', 'mallory-guest', statementsFor('mallory'), honest.accessKeyId),
    await create('a key with a Deny', 'mallory', [everything, denial]),
    await create('a key with false conditions', 'mallory', [...statementsFor('mallory'), ...conditional]),
    await create('a key that the bucket bans', 'banned', [everything]),
    // biome-ignore lint/suspicious/noTemplateCurlyInString: This is a variable of policies.
    await create('a name that begins like that of a victim', 'ali', statementsFor('${aws:username}')),
  ];
  const existing = await admin.listRoles({});
  for (const [name, { accessKeyId }] of [
    [roles.open, hostile],
    [roles.closed, honest],
  ] as const)
    if (!existing.some((role) => role.name === name))
      await admin.createRole({ name, policy: policyOf(everything), accessKeys: [accessKeyId] });
  const reads = { ...everything, Action: ['s3:Get*', 's3:List*', 'admin:ReadOnly'] };
  return { disguises, reader: { ...(await create('a read-only key', 'reader', [reads])), name: 'reader' } };
}
