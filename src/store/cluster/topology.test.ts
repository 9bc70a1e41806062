import { expect, test } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { NodeState } from '../catalog/nodes.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { changeVolumes } from '../replica/change-volumes.ts';
import { domainInSite } from '../startup/failure-domain.ts';
import { applyLabels, planRelabeling } from './topology.ts';

function disk(node: string, rack = 'rack'): VolumeEntry {
  const id = `disk-of-${node}` as VolumeId;
  return { id, path: '/disk', state: 'active', weight: 1, domain: ['site', 'zone', rack, node, id], addedAtMs: 0 };
}

/** Returns the new racks when the nodes of a site without racks are configured with these. */
function relabel(racks: readonly (string | undefined)[]) {
  const nodes = racks.map((rack, at) => ({ name: `n${at}`, rack }));
  const { domains, problem } = planRelabeling(
    3,
    nodes.map(({ name }) => disk(name)),
    nodes,
  );
  return { racks: [...domains.values()].map((domain) => domain[2]), problem };
}

test('racks take effect when every node with disks has one', () => {
  expect(relabel([undefined, undefined, undefined])).toEqual({ racks: [], problem: undefined });
  expect(relabel(['a', 'b', undefined])).toEqual({ racks: [], problem: expect.stringContaining('rack on n2 too') });
  expect(relabel(['a', 'b', 'c'])).toEqual({ racks: ['a', 'b', 'c'], problem: undefined });
});

test('racks do not take effect if one disk would be full long before the others', () => {
  const racks = ['alone', ...Array.from({ length: 9 }, () => 'crowded')];
  expect(relabel(racks)).toEqual({ racks: [], problem: expect.stringContaining('times its share') });
});

test('new racks are committed with a layout that uses all of them', async () => {
  const memory = await startMemoryStorage({ volumes: 6, bucketDefaults: { copies: 3 } });
  for (const [at, each] of memory.registry.all().entries())
    each.entry = { ...each.entry, domain: disk(`n${at}`).domain };
  await changeVolumes(memory.kv, () => memory.registry.all().map(({ entry }) => entry));
  const nodes = memory.registry.all().map(({ entry }, at) => ({
    name: `n${at}`,
    heartbeat: { volumes: [entry.id], rack: `r${at % 3}` },
  }));
  await applyLabels({ ...memory, layouts: memory.repair.layouts }, nodes as unknown as NodeState[], {});
  const rackOf = new Map(nodes.map(({ heartbeat }) => [heartbeat.volumes[0], heartbeat.rack]));
  const { copysets } = await memory.repair.layouts.refresh(3);
  expect(new Set(copysets.map((ids) => new Set(ids.map((id) => rackOf.get(id))).size))).toEqual(new Set([3]));
});

test('a new node is put into its rack only if the others have racks, and then it must have one', () => {
  const place = (rack: string | undefined, others: readonly VolumeEntry[]) =>
    domainInSite({ id: 'new' as VolumeId, path: '/new' }, undefined, { node: 'n', labels: { rack }, own: [], others });
  expect(place('a', [])).toBe('zone/a/n/new');
  expect(place('a', [disk('x')])).toBe('zone/rack/n/new');
  expect(place('a', [disk('x', 'b')])).toBe('zone/a/n/new');
  expect(() => place(undefined, [disk('x', 'a'), disk('y', 'b')])).toThrow('Set the option rack for node n');
});
