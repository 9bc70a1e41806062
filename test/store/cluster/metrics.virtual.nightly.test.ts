/** Which node of a site exports which metrics. */
import { expect, test, vi } from 'vitest';
import { parseExposition } from '../../../planner/exposition.ts';
import { waiting } from './operated-site.ts';
import { startVirtualNodes, type VirtualNode } from './virtual-nodes.ts';

const slowly = { ...waiting, interval: 1_000 };

async function scrape({ admin, name }: VirtualNode) {
  const { metrics, volumes } = await admin.status();
  const samples = parseExposition(await (await fetch(`${metrics}/metrics`)).text());
  const own = new Set(volumes.flatMap(({ id, node }) => (node === name ? id : [])));
  const named = (wanted: string) => samples.filter((sample) => sample.name === wanted);
  return { own, samples, named };
}

test('each node exports its own volumes, and three nodes export the site, also when one of them fails', async () => {
  await using site = await startVirtualNodes(4);
  const nodesSeen = await vi.waitFor(async () => {
    const scrapes = await Promise.all(site.nodes.map(scrape));
    for (const { own, samples, named } of scrapes) {
      expect(new Set(samples.flatMap(({ labels }) => labels.volume ?? []))).toEqual(own);
      expect(named('copyset_volume_free_bytes')).toHaveLength(own.size);
    }
    const counts = scrapes.map(({ named }) => named('copyset_node_up').length);
    expect(counts.toSorted((left, right) => left - right)).toEqual([0, 4, 4, 4]);
    return counts;
  }, slowly);

  const [reporter, spare] = [4, 0].map((count) => site.nodes[nodesSeen.indexOf(count)]) as [VirtualNode, VirtualNode];
  await reporter.kill();
  const aboutReporter = async () => {
    const { named } = await scrape(spare);
    const of = (name: string) => named(name).filter(({ labels }) => labels.node === reporter.name);
    return [
      of('copyset_node_up').map(({ value }) => value),
      of('copyset_volume_state').map(({ labels }) => labels.state),
      of('copyset_issue').map(({ labels }) => labels.code),
    ];
  };
  await expect.poll(aboutReporter, slowly).toEqual([[0], ['gone', 'gone'], ['node.down']]);
});
