/** A record in PostgreSQL is damaged, so there is no other copy to read. */
import { randomBytes } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import pg from 'pg';
import { expect, test } from 'vitest';
import { postgres, whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { followAdvice, untilReported } from '../../support/advice.ts';
import { issueCodesIn } from '../../support/exported-issues.ts';
import { commandOn, untilSettled, waiting } from './operated-site.ts';
import { ServedSite } from './served-site.ts';

const missing = whyNoPostgres();
if (missing !== undefined) test.skip(`a damaged record: skipped: ${missing}`);

const args = ['--volumes', '3', '--keep-deleted', '0s', '--collect-period', '1s'];

test.skipIf(missing !== undefined)(
  'damage stops purges, and is reported until it ends',
  { timeout: 300_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const catalog = String(stack.adopt(await postgres.start(), (server) => server.stop()).options.catalog);
    const sql = stack.adopt(new pg.Client(catalog), (client) => client.end());
    await sql.connect();
    const site = stack.use(await ServedSite.create(catalog));
    const nodes = await Promise.all([site.start('a', { args }), site.start('b', { args })]);
    let [node] = nodes;
    await untilSettled(node, { volumes: { length: 6 } });
    const [body, name] = [randomBytes(300_000), 'a-long-name-'.repeat(10)];
    await node.client.createBucket('models');
    await node.client.put('models', name, body);
    expect(await commandOn(node, 'catalog', 'verify')).toMatchObject({ code: 0 });
    const flip = (column: 'key' | 'value') =>
      sql.query(
        `UPDATE copyset.entries SET ${column} = set_bit(${column}, 7, 1 - get_bit(${column}, 7))
         WHERE position($1 IN key) > 0`,
        [Buffer.from(name)],
      );

    // The record leaves the range that the collector marks.
    await flip('key');
    for (const each of nodes) await untilReported('catalog.damaged', each.directory);
    expect((await commandOn(node, 'scrub')).text).toContain('The catalog is damaged');
    await Promise.all(nodes.map((each) => each.stop()));
    const stopped = await commandOn(node, 'catalog', 'verify', '--catalog', catalog);
    expect(stopped.text).toContain('standby of PostgreSQL');
    expect(stopped.code).not.toBe(0);
    [node] = await Promise.all([site.start('a', { args }), site.start('b', { args })]);
    expect((await node.status()).summary).toContain('The catalog is damaged');
    const metrics = async () => (await fetch(`${node.metrics}/metrics`)).text();
    await expect.poll(() => metrics().then(issueCodesIn), waiting).toContain('catalog.damaged');
    await followAdvice('catalog.damaged', node.directory, { before: () => flip('key') });
    expect((await node.client.get('models', name))?.body.equals(body)).toBe(true);

    await untilSettled(node, {});
    await flip('value');
    await expect(node.client.get('models', name)).rejects.toThrow();
    const { message } = await untilReported('catalog.damaged', node.directory);
    expect((await node.status()).safety).toBe('degraded');
    expect((await commandOn(node, 'catalog', 'verify')).code).not.toBe(0);
    const key = /\b4f[0-9a-f]+/.exec(message)?.[0];
    const page = await readFile(new URL('../../../docs/operating/damaged-catalog.md', import.meta.url), 'utf8');
    const remedy = page.match(/^ {4,}(REINDEX|DELETE|BEGIN|UPDATE)\b.*$/gm)?.join('\n') ?? '';
    const before = () => sql.query(remedy.replace('KEY', String(key)));
    await followAdvice('catalog.damaged', node.directory, { before });
    const blocks = async () => (await node.status()).volumes.reduce((sum, volume) => sum + volume.blocks, 0);
    await expect.poll(blocks, waiting).toBe(0);
  },
);
