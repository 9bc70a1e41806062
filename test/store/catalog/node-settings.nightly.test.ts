/** A node that waits says what for, and one with wrong settings does not join. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { freePorts } from '../../../tools/engines/child.ts';
import { startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { CopysetProgram } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';

const missing = whyNoPostgres();
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;
const waiting = { timeout: 60_000, interval: 200 };

test.skipIf(missing !== undefined)(
  `a node with wrong settings exits; a good one gets shared disks once a node that hangs was killed${skipped}`,
  async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-nodes-'));
    const directory = join(folder, 'postgres');
    let database = await startLocalPostgres({ directory, settings: ['default_transaction_read_only=on'] });
    const { url, port } = database;
    const programs: CopysetProgram[] = [];
    const volumes = ['v1', 'v2', 'v3'].map((name) => join(folder, name)).join();
    const start = async (name: string, secret: string, ...more: readonly string[]) => {
      const [listen, metrics] = await freePorts(2);
      const secretFile = join(folder, `${name}-secret`);
      await writeFile(secretFile, secret);
      const args = ['--dir', join(folder, name), '--catalog', url, '--volumes', volumes, ...more];
      args.push('--listen', `0.0.0.0:${listen}`, '--metrics-listen', `127.0.0.1:${metrics}`);
      args.push('--root-access-key-id', 'NODES', '--root-secret-key-file', secretFile);
      const program = new CopysetProgram(['serve', ...args]);
      programs.push(program);
      const readiness = async () => {
        const response = await fetch(`http://127.0.0.1:${metrics}/readyz`).catch(() => undefined);
        return response?.text();
      };
      return { program, endpoint: `http://${hostname()}:${listen}`, readiness };
    };
    try {
      const first = await start('first', 'right-secret');
      await expect.poll(first.readiness, waiting).toContain('read-only');
      await database.stop();
      const fewConnections = ['max_connections=3', 'superuser_reserved_connections=0'];
      database = await startLocalPostgres({ directory, port, settings: fewConnections });
      await expect.poll(first.readiness, waiting).toContain('too many clients');
      await database.stop();
      database = await startLocalPostgres({ directory, port });
      await expect.poll(first.readiness, waiting).toBe('ok\n');

      const second = await start('second', 'right-secret', '--replicas', '3');
      const [otherCopies, otherKey] = [
        await start('other-copies', 'right-secret', '--replicas', '2'),
        await start('other-key', 'wrong-secret'),
      ];
      expect([await otherCopies.program.ended, await otherKey.program.ended]).not.toContain(0);
      expect(otherCopies.program.err).toContain('was created with 3 copies');
      expect(otherKey.program.err).toContain('runs with another root key');
      await expect.poll(second.readiness, waiting).toBe('ok\n');
      const status = await runHere('status', '--json', '--dir', join(folder, 'second'));
      expect(JSON.parse(status.out).nodes).toMatchObject([
        { state: 'up', endpoint: first.endpoint },
        { state: 'up', endpoint: second.endpoint },
      ]);

      first.program.signal('SIGSTOP'); // it keeps the locks of its volumes
      await expect.poll(second.readiness, waiting).toContain('available: 0');
      first.program.signal('SIGKILL');
      await expect.poll(second.readiness, waiting).toBe('ok\n');
    } finally {
      for (const program of programs) program.signal('SIGKILL');
      await Promise.all(programs.map((program) => program.ended));
      await database.stop();
      await rm(folder, { recursive: true });
    }
  },
);
