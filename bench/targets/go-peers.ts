/**
 * S3 servers that are written in Go, each with one copy in one directory, as its documentation says.
 * `durable` was determined with strace during a PUT of 1 MiB.
 */
import type { ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { copyFile, mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { freePort } from '../../tools/engines/child.ts';
import { bucket, type HttpEndpoint } from '../load/endpoint.ts';
import { makeBucket } from './bucket.ts';
import { endServer, loopback, startServer } from './server-process.ts';
import type { RunningTarget, Target } from './target.ts';
import { writeCertificate } from './write-certificate.ts';

const parallelWrites = 64;
const refreshMs = 500;
const keys = { accessKeyId: 'bench-access-key', secretAccessKey: 'bench-secret-key' };

type Launch = {
  readonly program: string;
  readonly args: (port: number, files: string) => readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly isTls?: boolean;
};

export function minio(program: string, version: string, { isTls = false } = {}): Target {
  return {
    name: `MinIO ${version}${isTls ? ', TLS' : ''}`,
    durable: 'its data is (one fdatasync, one O_DSYNC write), its directory is not',
    lists: true,
    start: async (folder) => {
      if (isTls) {
        const { cert, key } = await writeCertificate(folder);
        await copyFile(cert, join(folder, 'public.crt'));
        await copyFile(key, join(folder, 'private.key'));
      }
      return await launch(folder, {
        program,
        isTls,
        args: (port, files) => ['server', '--quiet', '--certs-dir', folder, '--address', `${loopback}:${port}`, files],
        env: {
          MINIO_ROOT_USER: keys.accessKeyId,
          MINIO_ROOT_PASSWORD: keys.secretAccessKey,
          MINIO_UPDATE: 'off',
        },
      });
    },
  };
}

/** By default, versitygw closes the connection after each request, and prints a line for it. */
export function versitygw(program: string, version: string, { isTls = false } = {}): Target {
  const flags = ['--keep-alive', '--quiet', '--access', keys.accessKeyId, '--secret', keys.secretAccessKey];
  return {
    name: `versitygw ${version}${isTls ? ', TLS' : ''}`,
    durable: 'no, it syncs nothing',
    lists: true,
    start: async (folder) => {
      const { cert, key } = await writeCertificate(folder);
      const all = isTls ? [...flags, '--cert', cert, '--key', key] : flags;
      const args: Launch['args'] = (port, files) => [...all, '--port', `${loopback}:${port}`, 'posix', files];
      const running = await launch(folder, { program, args, isTls });
      return { ...running, importObjects: (names, bytes) => createFiles(folder, names, bytes) };
    },
  };
}

export function rclone(program: string, version: string): Target {
  const access = ['--auth-key', `${keys.accessKeyId},${keys.secretAccessKey}`];
  return {
    name: `rclone ${version}`,
    durable: 'no, it syncs nothing',
    lists: true,
    start: async (folder) => {
      const args: Launch['args'] = (port, files) => [
        ...['serve', 's3', '--log-level', 'ERROR', '--config', '/dev/null'],
        ...['--addr', `${loopback}:${port}`, ...access, files],
      ];
      const running = await launch(folder, { program, args });
      const importObjects = async (names: readonly string[], bytes: number) => {
        await createFiles(folder, names, bytes);
        running.child.kill('SIGHUP'); // makes it read its cached directories again
        await wait(refreshMs);
      };
      return { ...running, importObjects };
    },
  };
}

async function launch(folder: string, { program, args, env = {}, isTls = false }: Launch): Promise<Launched> {
  const files = join(folder, 'files');
  await mkdir(files);
  const port = await freePort();
  const child = await startServer(program, args(port, files), { port, env });
  const endpoint: HttpEndpoint = { host: loopback, port, isTls, ...keys };
  try {
    await makeBucket(endpoint);
  } catch (error) {
    await endServer(child);
    throw error;
  }
  return { endpoint, pid: child.pid, child, stop: () => endServer(child) };
}

type Launched = RunningTarget & { readonly child: ChildProcess };

/** Objects are plain files in these servers, and writing many small ones directly is faster. */
async function createFiles(folder: string, names: readonly string[], bytes: number): Promise<void> {
  for (let at = 0; at < names.length; at += parallelWrites) {
    const some = names.slice(at, at + parallelWrites);
    await Promise.all(some.map((name) => createFile(join(folder, 'files', bucket, name), randomBytes(bytes))));
  }
}

async function createFile(path: string, body: Uint8Array): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, body);
}
