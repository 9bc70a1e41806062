import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { allLeaseRecords } from '../../../src/store/catalog/records/lease.ts';
import { type LocalPostgres, startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { S3Client } from '../../support/client.ts';
import { copyset, startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';

const missing = whyNoPostgres();
const key = ['--root-access-key-id', 'MIGRATION'];
const dev = ['dev', '--listen', '127.0.0.1:0'];
const secret = 'migration-secret';

describe.skipIf(missing !== undefined)(`a catalog${missing === undefined ? '' : `, skipped: ${missing}`}`, () => {
  let folder: string;
  let postgres: LocalPostgres;

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-migrate-'));
    await writeFile(join(folder, 'secret'), secret);
    postgres = await startLocalPostgres({ directory: join(folder, 'postgres'), settings: ['fsync=off'] });
  });
  afterEach(async () => {
    await postgres.stop();
    await rm(folder, { recursive: true, force: true });
  });

  const at = (directory: string) => ['--dir', join(folder, directory)];
  const inPostgres = () => ['--catalog', postgres.url];
  /** Starts the store, writes an object with this key, and returns the keys of all objects that can be read. */
  async function write(directory: string, object: string, ...args: readonly string[]): Promise<readonly string[]> {
    const root = [...key, '--root-secret-key-file', join(folder, 'secret')];
    const server = await startDev(join(folder, directory), ...root, ...args);
    using client = new S3Client(server.ready);
    await client.createBucket('models').catch(() => undefined);
    await client.put('models', object, Buffer.from(object));
    const listed = await client.list('models');
    for (const each of listed) expect((await client.get('models', each.key))?.body.toString()).toBe(each.key);
    expect((await connectAdmin(join(folder, directory)).status()).oldCatalog).toBeUndefined();
    expect(await server.end()).toBe(0);
    return listed.map((each) => each.key);
  }

  /** PostgreSQL rejects records that meet this condition until `work` has failed. */
  async function failing(condition: string, work: () => Promise<{ readonly code: number | null }>): Promise<void> {
    const client = new pg.Client(postgres.url);
    await client.connect();
    await client.query(`
      CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'planted failure'; END $$;
      CREATE TRIGGER reject BEFORE INSERT OR UPDATE ON copyset.entries
        FOR EACH ROW WHEN (${condition}) EXECUTE FUNCTION reject()`);
    expect((await work()).code).not.toBe(0);
    await client.query('DROP FUNCTION reject CASCADE');
    await client.end();
  }

  test('moves to PostgreSQL and back, with all that was written in between, also with volumes elsewhere', async () => {
    await mkdir(join(folder, 'disks'));
    const volumes = ['--volumes', ['a', 'b', 'c'].map((name) => join(folder, 'disks', name)).join()];
    const migrate = (...args: readonly string[]) => runHere('catalog', 'migrate', ...args, ...at('store'));
    expect(await write('store', 'a', ...volumes)).toEqual(['a']);
    for (let repeated = 0; repeated < 2; repeated++)
      expect(await migrate(postgres.url)).toMatchObject({ code: 0, err: '' });
    expect(await runHere('catalog', 'verify', ...at('store'), ...inPostgres())).toMatchObject({ code: 0, err: '' });
    expect((await copyset(...dev, ...at('store'))).err).toContain('start it with --catalog');
    expect(await write('store', 'b', ...inPostgres())).toEqual(['a', 'b']);
    expect((await runHere('catalog', 'verify', ...at('store'), ...inPostgres())).out).toContain('records differ');
    expect((await migrate('sqlite')).out).toContain('set --catalog');
    expect(await migrate('sqlite', ...inPostgres())).toMatchObject({ code: 0, err: '' });
    const root = [...key, '--root-secret-key-file', join(folder, 'secret')];
    expect((await copyset(...dev, ...at('store'), ...inPostgres(), ...root)).err).toContain('was moved to SQLite');
    expect(await write('store', 'c')).toEqual(['a', 'b', 'c']);
    expect(await runHere('catalog', 'verify', ...at('store'))).toMatchObject({ code: 0 });
  });

  test('is not replaced by that of another store', async () => {
    expect(await write('first', 'a')).toEqual(['a']);
    expect(await write('second', 'b')).toEqual(['b']);
    expect(await runHere('catalog', 'migrate', postgres.url, ...at('first'))).toMatchObject({ code: 0 });
    expect((await runHere('catalog', 'migrate', postgres.url, ...at('second'))).out).toContain(
      'already has the catalog',
    );
    expect(await write('first', 'c', ...inPostgres())).toEqual(['a', 'c']);
  });

  test('cannot be used at the old and the new place, whenever its move is interrupted', async () => {
    const migrate = (...args: readonly string[]) => runHere('catalog', 'migrate', ...args, ...at('store'));
    const move = { there: () => migrate(postgres.url), back: () => migrate('sqlite', ...inPostgres()) };
    const places = { sqlite: [], postgres: inPostgres() };
    expect(await write('store', 'a')).toEqual(['a']);
    expect(await move.there()).toMatchObject({ code: 0 });
    expect(await move.back()).toMatchObject({ code: 0 });
    expect(await write('store', 'b')).toEqual(['a', 'b']); // so the records in PostgreSQL are outdated

    await failing(`get_byte(NEW.key, 0) <> ${allLeaseRecords.from[0]}`, move.there);
    await expect(write('store', 'x', ...places.postgres)).rejects.toThrow('was moved to SQLite');
    expect(await write('store', 'c', ...places.sqlite)).toEqual(['a', 'b', 'c']);
    expect(await move.there()).toMatchObject({ code: 0 });
    expect(await write('store', 'd', ...places.postgres)).toEqual(['a', 'b', 'c', 'd']);

    await failing(`position('SQLite'::bytea IN NEW.value) > 0`, move.back);
    await expect(write('store', 'x', ...places.sqlite)).rejects.toThrow('start it with --catalog');
    expect(await write('store', 'e', ...places.postgres)).toEqual(['a', 'b', 'c', 'd', 'e']);
    expect(await move.back()).toMatchObject({ code: 0 });
    expect(await write('store', 'f', ...places.sqlite)).toEqual(['a', 'b', 'c', 'd', 'e', 'f']);
  });
});
