/** Moving to Copyset from a real MinIO. Building it takes minutes, so this runs with `npm run test:long`. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { afterAll, beforeAll, describe, test } from 'vitest';
import { freePort } from '../../tools/engines/child.ts';
import { findGo } from '../api/s3/stock-clients/support/minio-go.ts';
import { output } from '../api/s3/stock-clients/support/presence.ts';
import { minioKey, moveFromMinio } from '../support/move-from-minio.ts';

const version = 'v0.0.0-20260212201848-7aac2a2c5b7c'; // the last community edition
const go = findGo();
const reason = process.env.COPYSET_LONG_SHARE === undefined ? 'missing' in go && go.missing : 'only in a full run';

describe.skipIf(reason !== false)(reason === false ? 'MinIO' : `MinIO, skipped: ${reason}`, () => {
  let folder: string;
  let server: ChildProcess;
  let endpoint: string;

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-minio-'));
    const build = { ...process.env, GOBIN: folder, GOFLAGS: '-mod=mod', CGO_ENABLED: '0' };
    const program = process.env.MINIO ?? join(folder, 'minio'); // a server that was built before
    if (process.env.MINIO === undefined)
      await output('path' in go ? go.path : '', ['install', `github.com/minio/minio@${version}`], build);
    const address = `127.0.0.1:${await freePort()}`;
    endpoint = `http://${address}`;
    const { accessKeyId: MINIO_ROOT_USER, secretAccessKey: MINIO_ROOT_PASSWORD } = minioKey;
    server = spawn(program, ['server', '--quiet', '--address', address, join(folder, 'data')], {
      stdio: 'ignore',
      env: { HOME: folder, MINIO_ROOT_USER, MINIO_ROOT_PASSWORD, MINIO_UPDATE: 'off' },
    });
    while (!(await fetch(`${endpoint}/minio/health/ready`).catch(() => undefined))?.ok) await wait(100);
  }, 3_600_000);

  afterAll(async () => {
    server.kill();
    await once(server, 'exit');
    await rm(folder, { recursive: true, force: true });
  });

  test('every command of the page works, and both servers are equal at the end', () => moveFromMinio(endpoint));
});
