import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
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
