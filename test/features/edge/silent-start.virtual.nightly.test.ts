import { expect, test } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';
import { TestEdge } from '../../support/test-edge.ts';

test('an edge that starts behind a silent link does not claim to be connected', async () => {
  await using site = await TestSite.start('main');
  await site.admin.createBucket({ bucket: 'models' });
  await using edge = await TestEdge.start(site.admin, 'silent', ['models']);
  edge.link.cut('silent');
  await edge.restart();
  expect(edge.status).toMatchObject({ state: 'disconnected', problems: [expect.any(String)] });
});
