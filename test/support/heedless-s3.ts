/** Makes an S3 client behave as if the endpoint ignored the conditions of a put, like some endpoints do. */
import type { S3Client } from '../../src/clients/s3/client.ts';

export function withoutConditions(client: S3Client): S3Client {
  return {
    ...client,
    put: (path, body, { signal, headers } = {}) =>
      client.put(path, body, { ...(signal && { signal }), ...(headers && { headers }) }),
  };
}
