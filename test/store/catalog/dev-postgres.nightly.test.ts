import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { S3Client } from '../../support/client.ts';
import { copyset, startDev } from '../../support/dev-process.ts';

const missing = whyNoPostgres();
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;

test.skipIf(missing !== undefined)(
  `\`dev --catalog postgres\` starts PostgreSQL, keeps the objects, and is needed at the next start${skipped}`,
  async () => {
    const directory = await mkdtemp(join(tmpdir(), 'copyset-dev-postgres-'));
    const start = () => startDev(directory, '--catalog', 'postgres');
    try {
      const first = await start();
      using client = new S3Client(first.ready);
      await client.createBucket('models');
      await client.put('models', 'a', Buffer.from('kept'));
      expect(await first.end()).toBe(0);
      await using second = await start();
      using again = new S3Client(second.ready);
      expect((await again.get('models', 'a'))?.body.toString()).toBe('kept');
      expect(await second.status()).toMatchObject({ state: 'serving', problems: [] });
      await second.end();
      expect(await copyset('dev', '--dir', directory)).toMatchObject({
        code: expect.not.stringMatching(/^0$/),
        err: expect.stringContaining('start it with --catalog'),
      });
    } finally {
      await rm(directory, { recursive: true, force: true });
    }
  },
);

test.skipIf(missing !== undefined)(`an older root-key.json is replaced by a volume's copy${skipped}`, async () => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-dev-postgres-'));
  onTestFinished(() => rm(directory, { recursive: true, force: true }));
  const path = join(directory, 'root-key.json');
  const keyOfRun = async (...command: string[]) => {
    await using server = await startDev(directory, '--catalog', 'postgres');
    const key = await readFile(path, 'utf8');
    if (command.length > 0) expect(await copyset(...command, '--dir', directory)).toMatchObject({ code: 0 });
    await server.end();
    return key;
  };
  const older = await keyOfRun('key', 'replace-root');
  const current = await keyOfRun();
  expect(current).not.toBe(older);
  await writeFile(path, older);
  expect(await keyOfRun()).toBe(current);
});
