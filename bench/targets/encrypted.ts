/** A server whose bucket encrypts with SSE-S3. */
import { encryptByDefault, sdkFor } from '../../test/support/sdk-encryption.ts';
import { bucket } from '../load/endpoint.ts';
import type { Target } from './target.ts';

export function encrypted(target: Target): Target {
  return {
    ...target,
    name: `${target.name}, SSE-S3`,
    start: async (...args) => {
      const running = await target.start(...args);
      if (!('endpoint' in running)) return running;
      const { endpoint } = running;
      using s3 = sdkFor({ ...endpoint, endpoint: `http://${endpoint.host}:${endpoint.port}` });
      await encryptByDefault(s3, bucket).catch(async (error: unknown) => {
        await running.stop();
        throw error;
      });
      return running;
    },
  };
}
