/**
 * Moving to Copyset, with moto as the old server, because building MinIO takes minutes. A long test does the same with
 * MinIO.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { afterAll, test } from 'vitest';
import { pythonTool } from '../api/s3/stock-clients/python-tool.ts';
import { describeClient } from '../api/s3/stock-clients/support/presence.ts';
import { moveFromMinio } from '../support/move-from-minio.ts';

const moto = await pythonTool('moto', ['moto[server]']);
let server: ChildProcess | undefined;

afterAll(async () => {
  if (server === undefined) return;
  server.kill();
  await once(server, 'exit');
});

describeClient({ name: 'moto', debianPackage: 'python3-venv' }, moto, ({ python }) => {
  test('every command of the page works, and both servers are equal', { timeout: 600_000 }, async () => {
    server = spawn(python, ['-m', 'moto.server', '-p', '0'], { stdio: ['ignore', 'ignore', 'pipe'] });
    let endpoint = '';
    for await (const line of createInterface({ input: server.stderr as NodeJS.ReadableStream })) {
      endpoint = /Running on (http:\S+)/.exec(line)?.[1] ?? '';
      if (endpoint !== '') break;
    }
    server.stderr?.resume();
    await moveFromMinio(endpoint);
  });
});
