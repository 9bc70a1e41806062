/** A block that was written while one node was down has all its copies on the other two. No layout shows that. */
import { randomBytes } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { commandOn, untilSettled, waiting, withEtcd } from './operated-site.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

describe('two nodes that are down', () => {
  const catalog = withEtcd();

  test('are not forgotten while they have the only copies of a recent write', async () => {
    await using site = await ServedSite.create(catalog('recent'));
    const start = (name: string) => site.start(name, { args: ['--volumes', '2'] });
    const [a, b, c] = (await Promise.all(['a', 'b', 'c'].map(start))) as [ServedNode, ServedNode, ServedNode];
    await a.client.createBucket('models');
    await untilSettled(a);
    await c.stop();
    const body = randomBytes(100_000);
    await a.client.put('models', 'recent', body);
    await Promise.all([a.stop(), b.stop()]);
    const again = await start('c');
    await Promise.all(['d', 'e'].map(start));
    await expect.poll(() => again.status(), waiting).toMatchObject({ safety: 'lost' });

    const refused = await commandOn(again, 'node', 'forget', 'a');
    expect(refused.text).toContain('Some objects of bucket models have no copy on the available disks');
    await Promise.all(['a', 'b'].map(start));
    await untilSettled(again);
    expect((await again.client.get('models', 'recent'))?.body.equals(body)).toBe(true);
  });
});
