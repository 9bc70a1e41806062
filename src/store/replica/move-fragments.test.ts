/** Moves of fragments, and the deletes that follow them or race with them. */
import { beforeEach, describe, expect, test } from 'vitest';
import { removeAllExtras } from '../../../test/support/compare-copies.ts';
import { block, PlacedFragments } from '../../../test/support/placed-fragments.ts';
import { damage, preparePurge } from '../../../test/support/replicated-blocks.ts';
import { CopysetError } from '../../base/errors.ts';
import { planMoves } from './core/move-plan.ts';
import { removeMovedCopies } from './scrub.ts';

const whole = 'a0 b1 c2 d3 e4 f5';
const busy = () => Promise.reject(new CopysetError('busy', 'too many calls'));

let site: PlacedFragments;

beforeEach(async () => {
  site = await PlacedFragments.start();
  await site.store(whole);
});

describe('a move', () => {
  test('copies a fragment that exists, without reading the others', async () => {
    for (const letter of 'bcdef') site.volume(letter).read = busy;
    await site.plan('gbcdef');
    expect(await site.move()).toBe(true);
    expect(await site.places()).toContain('g0');
    expect(await site.queued()).toBeUndefined();
  });

  test('rebuilds lost and damaged fragments', async () => {
    site.setState('a', 'lost');
    damage(site.storage, site.volume('f').id, site.address(5));
    await site.plan('gbcdeh');
    expect(await site.move()).toBe(true);
    expect(await site.places()).toBe('b1 c2 d3 e4 f5! g0 h5');
  });

  test('does not rebuild from a wrong fragment', async () => {
    site.setState('a', 'lost');
    await site.store('b1!');
    await site.plan('gbcdef');
    expect(await site.move()).toBe(true);
    await site.storage.settle();
    await site.repairQueued();
    expect(await site.places()).toBe('b1 c2 d3 e4 f5 g0');
  });

  test('fences a fragment that the receiving volume has already', async () => {
    await site.store('g0');
    const token = await site.volume('g').deleteToken();
    await site.plan('gbcdef');
    expect(await site.move()).toBe(true);
    expect(await site.volume('g').delete(site.address(0), { token })).toBe(false);
  });

  test('does not end while the receiving volume refuses its fragment', async () => {
    site.volume('g').put = busy;
    await site.plan('gbcdef');
    expect(await site.move()).toBe(false);
  });

  test('saves what is left of a block that cannot be decoded, which is repaired when a volume returns', async () => {
    site.setState('bcd', 'lost');
    await site.plan('gha-ef');
    expect(await site.move()).toBe(true);
    await site.repairQueued();
    await removeAllExtras(site.storage.repair);
    expect(await site.places()).toBe('a0 e4 f5 g0');
    site.setState('d', 'active');
    expect(await site.repairQueued()).toMatchObject({ repaired: 1 });
    expect(await site.places()).toBe('a0 a2 d3 e4 f5 g0 h1');
  });

  test('does not end while a fragment that cannot be rebuilt is on a busy volume', async () => {
    await site.erase('b1 c2');
    site.volume('a').read = busy;
    await site.plan('gbcdef');
    expect(await site.move()).toBe(false);
  });

  test('queues no repair for garbage that is deleted after it was listed', async () => {
    site.setState('a', 'lost');
    let purging: Promise<unknown> | undefined;
    for (const volume of Array.from('bcdef', (letter) => site.volume(letter))) {
      const read = volume.read.bind(volume);
      volume.read = async (...args) => {
        purging ??= site.erase('b1 c2 d3 e4 f5');
        await purging;
        return await read(...args);
      };
    }
    await site.plan('gbcdef');
    await site.move();
    expect(await site.move()).toBe(true);
    expect(await site.places()).toBe('');
    expect(await site.queued()).toBeUndefined();
  });

  test('does not end a drain that other losses have made unsafe', async () => {
    site.setState('a', 'draining');
    site.setState('bc', 'lost');
    await site.plan('---def');
    expect(await site.move()).toBe(false);
    await site.plan('gh-def');
    expect(await site.move()).toBe(true);
  });

  test('belongs to a volume that changes its slot, and is more urgent with each lost fragment', async () => {
    const plan = async (order: string, lost: string) => {
      site.setState(lost, 'lost');
      await site.plan(order);
      const { registry, layouts } = site.storage;
      const facts = { isAvailable: registry.isAvailable.bind(registry), isOwn: () => true, blocksIn: () => 1 };
      return planMoves([await layouts.current(block.classId)], facts)[0];
    };
    expect(await plan('abcd-e', '')).toMatchObject({ target: site.volume('e').id, urgency: 2 });
    expect(await plan('gbcd-e', 'a')).toMatchObject({ urgency: 1 });
  });
});

describe('old fragments', () => {
  beforeEach(async () => {
    await site.plan('bacdef');
    await site.move();
  });

  test('are deleted after two volumes have exchanged their slots', async () => {
    expect(await site.places()).toBe('a0 a1 b0 b1 c2 d3 e4 f5');
    await removeMovedCopies(site.storage.repair, site.volume('a'));
    expect(await site.places()).toBe('a1 b0 b1 c2 d3 e4 f5');
    await removeAllExtras(site.storage.repair);
    expect(await site.places()).toBe('a1 b0 c2 d3 e4 f5');
  });

  test('stay while a wrong successor cannot be replaced', async () => {
    await site.store('b0!');
    site.volume('b').put = busy;
    await removeAllExtras(site.storage.repair);
    expect(await site.places()).toBe('a0 a1 b0! b1 c2 d3 e4 f5');
  });

  test('stay while the copyset has a hole', async () => {
    await site.plan('bacde-');
    expect(await site.move()).toBe(true);
    await removeAllExtras(site.storage.repair);
    expect(await site.places()).toBe('a0 a1 b0 b1 c2 d3 e4 f5');
  });

  test('are purged with their block', async () => {
    await site.store('h3');
    const purge = await preparePurge(site.storage, block);
    await purge();
    expect(await site.places()).toBe('');
  });

  test('are all that a late purge deletes of a block that was written again', async () => {
    const purge = await preparePurge(site.storage, block);
    await site.putObject();
    await purge();
    expect(await site.places()).toBe('a1 b0 c2 d3 e4 f5');
  });
});
