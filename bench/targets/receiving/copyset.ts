/** The complete S3 API, with a store that discards every body. */

import { startS3 } from '../../../src/api/s3/server.ts';
import { byteSourceOf } from '../../../src/base/byte-source.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { rootCredentials } from '../../../src/store/access/credentials.ts';
import type { Body, ObjectStore } from '../../../src/store/object/store.ts';
import type { HttpEndpoint } from '../../load/endpoint.ts';

export async function startCopysetReceiver({ host, port, ...key }: HttpEndpoint): Promise<void> {
  await startS3({
    store: droppingStore(),
    credentials: rootCredentials(key),
    accountId: () => '000000000000',
    clock: systemClock,
    random: systemRandom,
    log: () => undefined,
    listen: { host, port },
    httpServer: 'fast',
  });
}

/** Supports only `put`. */
function droppingStore(): ObjectStore {
  const put: ObjectStore['put'] = async (_bucket, key, { body, headers }) => {
    const about = {
      etag: 'dropped',
      partBytes: [],
      checksum: undefined,
      tags: {},
      acl: 'private' as const,
      versionId: undefined,
    };
    return { key, bytes: await drop(body as Body), modifiedAtMs: systemClock.wallMs(), headers, ...about };
  };
  return { put } as ObjectStore;
}

async function drop(body: Body): Promise<number> {
  let bytes = 0;
  const write = ({ byteLength }: Uint8Array) => {
    bytes += byteLength;
  };
  await byteSourceOf(body.buffers).receive({ wantedBytes: Number.MAX_SAFE_INTEGER, write });
  await body.seal();
  return bytes;
}
