/** Lock clients and fenced writes for tests. */
import { onTestFinished } from 'vitest';
import type { S3Credentials } from '../../../src/clients/s3/client.ts';
import { connectLocks, type Grant, type LockClient } from '../../../src/clients/s3/locks.ts';
import { S3Client } from '../../support/client.ts';

export type Place = S3Credentials & { readonly endpoint: string; readonly ca?: string | undefined };

export function placeOf({ endpoint, credentials }: { endpoint: string; credentials: S3Credentials }): Place {
  return { endpoint, ...credentials };
}

/** The client is closed after the test. */
export function locksAt({ endpoint, ca, accessKeyId, secretAccessKey }: Place, ...others: string[]): LockClient {
  const credentials = { accessKeyId, secretAccessKey };
  const client = connectLocks({ endpoint: [endpoint, ...others], credentials, ...(ca && { trustedAuthorities: ca }) });
  onTestFinished(() => client.close());
  return client;
}

export function fenceOf({ fence }: Pick<Grant, 'fence'>) {
  return [['x-amz-meta-copyset-lock', fence]] as const;
}

/** Writes the token to `models/latest`, and returns the status of the reply. */
export async function putFenced(place: Place, lock: Pick<Grant, 'fence'>): Promise<number> {
  using client = new S3Client(place);
  const request = { method: 'PUT', target: '/models/latest', headers: fenceOf(lock), body: Buffer.from(lock.fence) };
  return (await client.ask(request)).status;
}
