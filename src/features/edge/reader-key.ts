/** The access key of an edge. It is derived from the edge's token, and is not one of the store's access keys. */
import { deriveKey } from '../../base/encryption/cipher.ts';
import { parseKeyPolicy } from '../../contracts/policy/policy.ts';
import { type AccessKey, type Identity, userArn } from '../../store/access/credentials.ts';

export type EdgeSecret = { readonly id: string; readonly name: string; readonly secret: string };

/** The access key of the edge's applications. The token cannot be derived from it. */
export function readerKeyOf({ id, secret }: EdgeSecret): AccessKey {
  const secretAccessKey = Buffer.from(deriveKey(secret, 'copyset edge reader v1')).toString('hex', 0, 20);
  return { accessKeyId: `EDGE${id.toUpperCase()}`, secretAccessKey };
}

const reads = ['s3:GetObject*', 's3:ListBucket', 's3:ListBucketVersions', 's3:ListAllMyBuckets'];
const settings = ['s3:GetBucketLocation', 's3:GetBucketVersioning'];
const statement = { Effect: 'Allow', Action: [...reads, ...settings], Resource: '*' };

/** Bucket policies know the key as the user `edge-NAME`. s3/edge-requests.ts limits it to the edge's buckets. */
export function readerOf(edge: EdgeSecret, accountId: string): AccessKey & { readonly identity: Identity } {
  const key = readerKeyOf(edge);
  const name = `edge-${edge.name}`;
  const policy = parseKeyPolicy(JSON.stringify({ Version: '2012-10-17', Statement: [statement] }));
  const user = { accessKeyId: key.accessKeyId, arn: userArn(accountId, name), name, policy };
  return { ...key, identity: { kind: 'user', accessKeyId: key.accessKeyId, users: [user] } };
}
