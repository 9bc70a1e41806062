/** A failover to an asynchronous standby of PostgreSQL loses acknowledged writes. */
import pg from 'pg';
import { expect, test } from 'vitest';
import { startPostgresPair, whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { copyset } from '../../support/dev-process.ts';
import { ServedSite } from './served-site.ts';

test.skipIf(whyNoPostgres() !== undefined)(
  'no catalog is created there unless the URL accepts that, but a store that exists starts',
  { timeout: 200_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const { primary, standby } = stack.adopt(await startPostgresPair(), (pair) => pair.stop());
    const client = new pg.Client(primary.url);
    await client.connect();
    await client.query("ALTER SYSTEM SET synchronous_standby_names = ''");
    await client.query('SELECT pg_reload_conf()');
    await client.end();
    const site = stack.use(await ServedSite.create());
    const args = ['--volumes', '2', '--threads', '0'];
    const expectRefusal = async (catalog: string) => {
      const program = await site.launch('a', { args, catalog });
      await expect.poll(() => program.err + program.out, { timeout: 60_000 }).toMatch(/standby=asynchronous|endpoint/);
      expect(program.out).toBe('');
      expect(await program.ended).not.toBe(0);
    };

    // The URL omits the standby, as behind a proxy.
    await expectRefusal(primary.url);
    const single = await site.start('single', { args });
    await single.stop();
    const moved = await copyset('catalog', 'migrate', primary.url, '--dir', single.directory);
    expect(moved.out + moved.err).toContain('standby=asynchronous');
    await standby.stop();
    const both = primary.url.replace(`:${primary.port}`, `$&,127.0.0.1:${standby.port}`);
    await expectRefusal(both);

    await (await site.start('a', { args, catalog: `${both}?standby=asynchronous` })).stop();
    const again = await site.start('a', { args, catalog: both });
    const { safety, warnings } = await again.status();
    expect(safety).not.toBe('safe');
    expect(warnings.join()).toContain('synchronous_standby_names');
  },
);
