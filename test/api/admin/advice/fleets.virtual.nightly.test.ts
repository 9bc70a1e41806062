/** Follows the advice of `status` about the members of a fleet. */
import { expect, test } from 'vitest';
import { mapBounded } from '../../../../src/base/async/promises.ts';
import { maxMembers } from '../../../../src/features/edge/site/member-records.ts';
import { remedyByHand } from '../../../support/advice.ts';
import { addFleet } from '../../../support/fleet-caller.ts';
import { TestSite } from '../../../support/joined-sites.ts';
import { runCommand } from '../../../support/run-command.ts';
import { leap } from '../../../virtual/scheduler.ts';

test('members that are skipped, share a name, fall silent, or are too many', async () => {
  await using site = await TestSite.start('main');
  await using fleet = await addFleet(site);
  await site.client().putObject({ Bucket: 'models', Key: 'llama', Body: 'weights' });
  const syncAfter = (ms: number, ...call: Parameters<typeof fleet.sync>) => {
    leap(ms);
    return fleet.sync(...call);
  };
  for (const [field, verb] of Object.entries({ unreachable: 'cannot reach', sentWrongBytes: 'got wrong bytes from' })) {
    // Complaints about a member count only for 30 seconds after its last call.
    await fleet.sync('a');
    await syncAfter(1_000, 'b', { [field]: ['a'] });
    const { message } = await remedyByHand('edge.member_skipped', site.directory, () => syncAfter(1_000, 'b'));
    expect(message).toContain(`b ${verb} a at 10.0.0.1:7904`);
  }

  await syncAfter(1_000, 'b', { address: '10.0.0.2:7904' });
  await syncAfter(1_000, 'b');
  const warmup = ['warmup', 's3://models/llama', '--edge', 'gpu', '--dir', site.directory];
  expect((await runCommand(warmup)).last?.error).toContain('Several machines are named b');
  await runCommand([...warmup, '--evict']);
  await remedyByHand('edge.member_duplicate', site.directory, () => syncAfter(31_000, 'b'));
  await remedyByHand('edge.member_silent', site.directory, () => syncAfter(1_000, 'a'));

  await mapBounded(Array.from({ length: maxMembers }), 32, (_, at) => fleet.sync(`gpu${at}`));
  await remedyByHand('edge.fleet_full', site.directory, async () => {
    for (let seconds = 0; seconds < 620; seconds += 5) await syncAfter(5_000, 'a');
  });
});
