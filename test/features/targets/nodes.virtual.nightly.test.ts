/** The coordinator of a site is killed, and then paused until it is deposed, while it copies to two targets. */
import { expect, test, vi } from 'vitest';
import { startVirtualNodes } from '../../store/cluster/virtual-nodes.ts';
import { caughtUp, Elsewhere, patiently } from './support.ts';

test('targets end equal although their coordinator is killed and paused', async () => {
  await using elsewhere = await Elsewhere.start();
  await using site = await startVirtualNodes(3);
  const [first] = site.nodes;
  const places = { nas: elsewhere.directory(), cloud: await elsewhere.bucket() };
  await first.s3.createBucket('runs');
  for (const [name, { url }] of Object.entries(places))
    await first.admin.addTarget({ name, bucket: 'runs', url, deletes: true });
  const expected = new Map<string, string>();
  const change = async (node: typeof first, round: number) => {
    for (let at = 0; at < 40; at++) {
      const [key, text, isDeleted] = [`d${at % 3}/k${at}`, `${round}`, (at + round) % 4 === 0];
      const send = (): Promise<unknown> =>
        isDeleted ? node.s3.delete('runs', key) : node.s3.put('runs', key, Buffer.from(text));
      await vi.waitFor(send, patiently);
      if (isDeleted) expected.delete(key);
      else expected.set(key, text);
    }
  };
  for (const [round, fault] of (['kill', 'pause'] as const).entries()) {
    const { nodes = [] } = await first.admin.status();
    const victim =
      site.nodes.find(({ name }) => nodes.some((node) => node.name === name && node.isCoordinator)) ?? first;
    const other = site.nodes.find((node) => node !== victim) ?? first;
    const { proxy } = places.cloud;
    proxy.decide = ({ method }) => (method === 'PUT' ? 'late' : undefined);
    proxy.asked.length = 0;
    await change(other, 2 * round);
    await vi.waitUntil(() => proxy.asked.some(({ method }) => method === 'PUT'), patiently);
    await victim[fault]();
    proxy.decide = () => undefined;
    await change(other, 2 * round + 1);
    for (const name of Object.keys(places)) await caughtUp(other.admin, name);
    victim.resume();
    await proxy.deliverLate();
    for (const place of Object.values(places))
      await vi.waitFor(async () => expect(await place.read()).toEqual(Object.fromEntries(expected)), patiently);
    if (fault === 'kill') await site.restartNodes();
  }
});
