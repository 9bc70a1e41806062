import { expect, test } from 'vitest';
import { runForTeam } from './current-team.ts';
import { TeamSemaphore } from './team-semaphore.ts';

test('a team that has filled its queue neither refuses another team nor goes before it', async () => {
  const slots = new TeamSemaphore('calls', { capacity: 1, capacityOfTeam: 1, maxWaitersOfTeam: 3 });
  const order: string[] = [];
  const call = (team: string) => runForTeam(team, () => slots.use(1, async () => order.push(team)));
  const first = await slots.acquire();
  const calls = ['busy', 'busy', 'busy', 'quiet'].map(call);
  await expect(call('busy')).rejects.toMatchObject({ code: 'busy' });
  first.release();
  await Promise.all(calls);
  expect(order).toEqual(['busy', 'quiet', 'busy', 'busy']);
});

test('a team that waits for its own share holds up no other team', async () => {
  const bytes = new TeamSemaphore('reads', { capacity: 100, capacityOfTeam: 10, maxWaitersOfTeam: 1 });
  const small = await bytes.acquire(1, { team: 'one' });
  const large = bytes.acquire(10, { team: 'one' });
  await bytes.acquire(5, { team: 'other' });
  await bytes.acquire(5, { team: 'other' });
  await expect(bytes.acquire(1, { team: 'one' })).rejects.toMatchObject({ code: 'busy' });
  small.release();
  await large;
});
