/** Copyset and MinIO with the code 4+2 on six directories, and how each of them loses and restores two. */
import { spawnSync } from 'node:child_process';
import { mkdir, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { startDev } from '../../test/support/dev-process.ts';
import { freePort } from '../../tools/engines/child.ts';
import { bucket } from '../load/endpoint.ts';
import { makeBucket } from '../targets/bucket.ts';
import { endServer, loopback, startServer } from '../targets/server-process.ts';
import type { RunningServer } from '../targets/target.ts';

export type CodedStore = RunningServer & {
  /** Makes two disks unusable, and waits until the store reads without them. */
  loseDisks(): Promise<void>;
  /** Puts empty disks in their place. The repair may still be running afterwards. */
  replaceDisks(): Promise<void>;
  /** The bytes on the two new disks. */
  restoredBytes(): Promise<number>;
  /** Whether all repair has ended, once the new disks have their data. */
  isSettled(): Promise<boolean>;
};

const maxWaitMs = 300_000;

export async function waitUntil(what: string, isDone: () => Promise<boolean>): Promise<void> {
  for (const endMs = performance.now() + maxWaitMs; !(await isDone()); await wait(200))
    if (performance.now() > endMs) throw new Error(`gave up waiting until ${what}`);
}

function disksIn(folder: string): string[] {
  return [1, 2, 3, 4, 5, 6].map((number) => join(folder, `disk${number}`));
}

export async function startCodedCopyset(folder: string): Promise<CodedStore> {
  const directory = join(folder, 'store');
  const lost = disksIn(folder).slice(0, 2);
  const dev = await startDev(directory, '--volumes', disksIn(folder).join(), '--lost-after', '1h');
  const admin = connectAdmin(directory);
  const stop = async () => void (await dev.end());
  await admin
    .createBucket({ bucket, erasure: '4+2' })
    .catch((error: unknown) => stop().then(() => Promise.reject(error)));
  const volumes = async () => (await admin.status({})).volumes;
  const replace = async (path: string) => {
    const volume = (await volumes()).find((each) => each.path === path)?.id ?? path;
    const last = (await Array.fromAsync(admin.replaceVolume({ volume, path: `${path}-new` }))).at(-1);
    if (last?.state !== 'done') throw new Error(`${path} was not replaced: ${JSON.stringify(last)}`);
  };
  const { endpoint, accessKeyId, secretAccessKey, pid } = dev.ready;
  return {
    endpoint: { host: loopback, port: Number(new URL(endpoint).port), accessKeyId, secretAccessKey },
    pid,
    stop,
    loseDisks: async () => {
      for (const path of lost) await rename(path, `${path}-lost`);
      await waitUntil(
        'two disks are gone',
        async () => (await volumes()).filter(({ state }) => state === 'gone').length === 2,
      );
    },
    replaceDisks: async () => void (await Promise.all(lost.map(replace))),
    restoredBytes: async () =>
      (await volumes()).reduce((sum, { path, liveBytes }) => sum + (path.endsWith('-new') ? liveBytes : 0), 0),
    isSettled: async () => (await admin.status({})).isRebalancing !== true,
  };
}

export async function startCodedMinio(folder: string, program: string): Promise<CodedStore> {
  const lost = disksIn(folder).slice(0, 2);
  const port = await freePort();
  const endpoint = { host: loopback, port, accessKeyId: 'bench-access-key', secretAccessKey: 'bench-secret-key' };
  const env = {
    MINIO_ROOT_USER: endpoint.accessKeyId,
    MINIO_ROOT_PASSWORD: endpoint.secretAccessKey,
    MINIO_UPDATE: 'off',
    MINIO_STORAGE_CLASS_STANDARD: 'EC:2',
    // Without this, MinIO refuses directories on the disk of the operating system.
    MINIO_CI_CD: '1',
  };
  const args = ['server', '--quiet', '--address', `${loopback}:${port}`, join(folder, 'disk{1...6}')];
  let child = await startServer(program, args, { port, env, isQuiet: true });
  const stop = () => endServer(child);
  await makeBucket(endpoint).catch((error: unknown) => stop().then(() => Promise.reject(error)));
  return {
    endpoint,
    get pid() {
      return child.pid;
    },
    stop,
    loseDisks: async () => {
      for (const path of lost) {
        await rename(path, `${path}-lost`);
        // A file in the directory's place keeps MinIO from creating and filling it again.
        await writeFile(path, '');
      }
    },
    replaceDisks: async () => {
      // After a restart, MinIO looks for new disks at once.
      await stop();
      for (const path of lost) {
        await rm(path);
        await mkdir(path, { recursive: true });
      }
      child = await startServer(program, args, { port, env, isQuiet: true });
    },
    restoredBytes: async () => {
      const { stdout } = spawnSync('du', ['--summarize', '--bytes', '--total', ...lost], { encoding: 'utf8' });
      return Number(/(\d+)\t[^\t]*$/.exec(stdout)?.[1] ?? 0);
    },
    isSettled: async () => true,
  };
}
