/** SeaweedFS as one process with a master, a volume server, a filer and the S3 gateway. */
import { dirname } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { freePorts, kill } from '../../tools/engines/child.ts';
import { seaweedfs as service, serviceKey } from '../../tools/engines/s3-services.ts';
import { makeBucket } from './bucket.ts';
import { loopback, startServer } from './server-process.ts';
import type { Target } from './target.ts';
import { writeCertificate } from './write-certificate.ts';

/** A new master creates no volumes for 15 seconds, and parallel uploads fail while they wait for one. */
const settleMs = 20_000;

export function seaweedfs(program: string, version: string, { isTls = false } = {}): Target {
  return {
    name: `SeaweedFS ${version}${isTls ? ', TLS' : ''}`,
    durable: 'no, by default it syncs nothing',
    lists: true,
    start: async (folder) => {
      const ports = await freePorts(8);
      const [port = 0] = ports;
      const [, ...args] = await service.configure({ bin: dirname(program), folder, ports });
      const { cert, key } = await writeCertificate(folder);
      if (isTls) args.push(`-s3.cert.file=${cert}`, `-s3.key.file=${key}`);
      const child = await startServer(program, ['-alsologtostderr=false', ...args], { port });
      const endpoint = { host: loopback, port, isTls, ...serviceKey };
      await wait(settleMs);
      await makeBucket(endpoint).catch(async (error: unknown) => {
        await kill(child);
        throw error;
      });
      // A graceful stop takes more than ten seconds.
      return { endpoint, pid: child.pid, stop: () => kill(child) };
    },
  };
}
