/** What `import ... from 'copyset/cache'` offers. docs/operating/application-cache.md describes it for users. */
import { systemClock } from '../../../base/clock.ts';
import { systemRandom } from '../../../base/random.ts';
import type { S3Credentials } from '../client.ts';
import { openS3Client } from '../open-s3-client.ts';
import { type CacheClient, cacheOn } from './values.ts';

export type { CacheClient };

export type CacheClientOptions = {
  /** The S3 endpoints of the nodes of one site, for example `http://node1:9000`. */
  readonly hosts: readonly string[];
  /** An access key that may list, read, write and delete objects in the buckets that the cache keys name. */
  readonly credentials: S3Credentials;
};

/**
 * The timeout is short if there is another host to try, because a cache should be faster than recomputing the value.
 */
const [stallTimeoutMs, onlyHostStallTimeoutMs] = [3_000, 10_000];

export function connectCache({ hosts, credentials }: CacheClientOptions): CacheClient {
  const limits = { maxAttempts: 1, stallTimeoutMs: hosts.length > 1 ? stallTimeoutMs : onlyHostStallTimeoutMs };
  return cacheOn(
    hosts.map((endpoint) => openS3Client({ endpoint, credentials, limits, clock: systemClock, random: systemRandom })),
  );
}
