import { describe, expect, it } from 'vitest';
import { startMemoryStorage } from '../../../test/support/memory-storage.ts';
import { systemClock } from '../../base/clock.ts';
import { parseCode } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { VolumeState } from '../catalog/records/volume-entry.ts';
import { classWithCode } from '../replica/coded-classes.ts';
import { type RegisteredVolume, VolumeRegistry } from '../replica/volume-registry.ts';
import { entryOf } from '../startup/prepare-store.ts';
import { MemoryVolume } from '../volume/memory/memory-volume.ts';
import { chooseJournalVolumes, journalsWanted } from './journal-monitor.ts';

function registryWith(states: Readonly<Record<string, VolumeState | 'away'>>): RegisteredVolume[] {
  const registry = new VolumeRegistry();
  for (const [name, state] of Object.entries(states)) {
    const id = name as VolumeId;
    const entry = { ...entryOf({ id, path: `/${name}` }, systemClock), state: state === 'away' ? 'active' : state };
    registry.set(entry, state === 'away' ? undefined : new MemoryVolume({ id, clock: systemClock }));
  }
  return registry.all();
}

const now = ['a', 'b', 'c'] as VolumeId[];
const idsOf = (registry: RegisteredVolume[] | undefined) => registry?.map(({ entry }) => entry.id);

describe('the volumes with journals', () => {
  it('stay the same while they are available', () => {
    expect(
      chooseJournalVolumes(registryWith({ a: 'active', b: 'active', c: 'active', d: 'active' }), now),
    ).toBeUndefined();
  });

  it('stay the same while they are offline but not lost', () => {
    expect(
      chooseJournalVolumes(registryWith({ a: 'away', b: 'active', c: 'active', d: 'active' }), now),
    ).toBeUndefined();
  });

  it.each(['lost', 'retired', 'draining'] as const)('are replaced when they are %s', (state) => {
    const registry = registryWith({ a: state, b: 'active', c: 'active', d: 'active' });
    expect(idsOf(chooseJournalVolumes(registry, now))).toEqual(['b', 'c', 'd']);
  });

  it('stay the same if there is no replacement', () => {
    expect(chooseJournalVolumes(registryWith({ a: 'lost', b: 'active', c: 'active', d: 'away' }), now)).toBeUndefined();
  });

  it('grow to five for the code 4+2', async () => {
    const { kv, repair, registry } = await startMemoryStorage({ volumes: 6 });
    await repair.layouts.current(await classWithCode(kv, { code: parseCode('4+2') }));
    const first = idsOf(registry.all().slice(0, 3)) ?? [];
    expect(chooseJournalVolumes(registry.all(), first, journalsWanted(repair))).toHaveLength(5);
  });

  it('shrink again when disks are drained, but only to three or more that work', () => {
    const choose = (c: VolumeState | 'away') => {
      const registry = registryWith({ a: 'active', b: 'active', c, d: 'draining', e: 'draining' });
      return idsOf(chooseJournalVolumes(registry, idsOf(registry) ?? [], 5));
    };
    expect(choose('active')).toEqual(['a', 'b', 'c']);
    expect(choose('away')).toBeUndefined();
    expect(choose('draining')).toBeUndefined();
  });

  it('are always in different failure domains', () => {
    const registry = registryWith({ a: 'lost', b: 'active', c: 'active', d: 'active' });
    const same = registry.map((registered) => ({
      ...registered,
      entry: { ...registered.entry, domain: domainFor(registered) },
    }));
    expect(chooseJournalVolumes(same, now)).toBeUndefined();
  });
});

function domainFor({ entry }: RegisteredVolume): RegisteredVolume['entry']['domain'] {
  return ['site', 'zone', 'rack', 'node', entry.id === 'd' ? 'b' : entry.id];
}
