/** Copyset as a user starts it, with one volume per copy, all on the same disk. */

import { options } from '../../src/base/config/options.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { S3Client } from '../../test/support/client.ts';
import { launchDev, whenReady } from '../../test/support/dev-process.ts';
import { bucket } from '../load/endpoint.ts';
import { loopback } from './server-process.ts';
import type { RunningServer, Target } from './target.ts';
import { writeCertificate } from './write-certificate.ts';

export type CopysetOptions = {
  readonly copies: number;
  /** A short label for this variant. It is added to the name of the target. */
  readonly apart?: string;
  /** Flags for `copyset dev`. */
  readonly flags?: readonly string[];
  /** A command that starts another one, such as `taskset`. */
  readonly under?: readonly string[];
  readonly isTls?: boolean;
  /** Turns the MD5 ETags of the bucket off. */
  readonly withoutMd5?: boolean;
  /** The directory of another version, with its packages installed. */
  readonly clone?: string | undefined;
};

/** The option that makes the server verify every read. */
const verifyReads = { option: 'verifyReads', always: ['--verify-reads', 'always'] } as const;

/** Undefined if this version of Copyset does not have the option. */
export function verifyingFlags(): readonly string[] | undefined {
  return Object.hasOwn(options, verifyReads.option) ? verifyReads.always : undefined;
}

export function copyset(chosen: CopysetOptions): Target {
  const { copies, apart } = chosen;
  return {
    name: `Copyset, M = ${copies}${apart === undefined ? '' : `, ${apart}`}`,
    durable: copies === 1 ? 'yes' : 'yes, a majority of the copies',
    lists: true,
    start: (folder, clone) => startCopyset(`${folder}/store`, { ...chosen, clone }),
  };
}

/** Creates the store if necessary, and the bucket. */
export async function startCopyset(directory: string, chosen: CopysetOptions): Promise<RunningServer> {
  const { copies, flags = [], under = [], isTls = false } = chosen;
  const args = ['--volumes', String(copies), '--replicas', String(copies), ...flags];
  const launch = { under, ...(chosen.clone !== undefined && { root: `${chosen.clone}/` }) };
  let dev = await whenReady(launchDev(directory, args, launch));
  using client = new S3Client(dev.ready);
  await client.createBucket(bucket);
  if (chosen.withoutMd5 === true) {
    await connectAdmin(directory).setBucket({ bucket, md5Etags: false });
  }
  if (isTls) {
    await dev.end();
    const { cert, key } = await writeCertificate(directory);
    dev = await whenReady(launchDev(directory, [...args, '--tls-cert', cert, '--tls-key', key], launch));
  }
  const { endpoint, accessKeyId, secretAccessKey, pid } = dev.ready;
  return {
    endpoint: { host: loopback, port: Number(new URL(endpoint).port), isTls, accessKeyId, secretAccessKey },
    pid,
    stop: async () => void (await dev.end()),
  };
}
