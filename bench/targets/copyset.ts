/** Copyset as a user starts it, with one volume per copy, all on the same disk. */

import { S3Client } from '../../test/support/client.ts';
import { launchDev, whenReady } from '../../test/support/dev-process.ts';
import { bucket } from '../load/endpoint.ts';
import { loopback } from './server-process.ts';
import type { RunningServer, Target } from './target.ts';
import { writeCertificate } from './write-certificate.ts';

export type CopysetOptions = { readonly copies: number; readonly isTls?: boolean };

export function copyset(chosen: CopysetOptions): Target {
  const { copies, isTls } = chosen;
  return {
    name: `Copyset, M = ${copies}${isTls ? ', TLS' : ''}`,
    durable: copies === 1 ? 'yes' : 'yes, a majority of the copies',
    lists: true,
    start: (folder) => startCopyset(`${folder}/store`, chosen),
  };
}

/** Creates the store if necessary, and the bucket. */
export async function startCopyset(directory: string, chosen: CopysetOptions): Promise<RunningServer> {
  const { copies, isTls = false } = chosen;
  const args = ['--volumes', String(copies), '--replicas', String(copies)];
  let dev = await whenReady(launchDev(directory, args));
  using client = new S3Client(dev.ready);
  await client.createBucket(bucket);
  if (isTls) {
    await dev.end();
    const { cert, key } = await writeCertificate(directory);
    dev = await whenReady(launchDev(directory, [...args, '--tls-cert', cert, '--tls-key', key]));
  }
  const { endpoint, accessKeyId, secretAccessKey, pid } = dev.ready;
  return {
    endpoint: { host: loopback, port: Number(new URL(endpoint).port), isTls, accessKeyId, secretAccessKey },
    pid,
    stop: async () => void (await dev.end()),
  };
}
