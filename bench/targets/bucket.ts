/**
 * Creates the bucket. A server that accepts connections may not be ready yet, so this is tried again until it works.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { S3Client } from '../../test/support/client.ts';
import { testCertificate } from '../../test/support/test-certificate.ts';
import { bucket, type HttpEndpoint } from '../load/endpoint.ts';

const readyWithinMs = 20_000;
const pollMs = 100;

export function clientFor({ isTls = false, ca = testCertificate.cert, host, port, ...keys }: HttpEndpoint): S3Client {
  const url = `${isTls ? 'https' : 'http'}://${host}:${port}`;
  return new S3Client({ ...keys, endpoint: url, ca: isTls ? ca : undefined });
}

export async function makeBucket(endpoint: HttpEndpoint): Promise<void> {
  using client = clientFor(endpoint);
  for (const startedMs = performance.now(); ; await wait(pollMs)) {
    try {
      return await client.createBucket(bucket);
    } catch (error) {
      if (performance.now() > startedMs + readyWithinMs) throw error;
    }
  }
}
