/**
 * One random life of a site: nodes join, crash, are drained, wiped, moved and lost, while calls hang for up to two
 * minutes. Afterwards all faults end, and the site must reach the right members by itself.
 */
import { expect } from 'vitest';
import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import { type Machine, quotaBytes } from './etcd-model.ts';
import { lostAfterMs, type SimulatedSite, settledSite } from './site.ts';

const maxDelayMs = 120_000;

export async function runSeed(seed: number): Promise<void> {
  const random = seededRandom(seed);
  const site = await settledSite(pick(random, ['a@x b@x c@y', 'a@x b@y c@z d@z', 'a@x b@x c@y d@y e@z f@z']));
  const { etcd } = site;
  site.onMoment = ({ machine }) => {
    if (random.float() < 0.02) site.kill(pick(random, [machine, ...etcd.machines]), random.integer(30_000));
    return random.float() < 0.1 ? random.integer(maxDelayMs) : random.integer(100);
  };
  for (let event = 0; event < 12; event++) {
    pick(random, await eventsOf(site, random))();
    await site.run(random.integer(60_000));
  }
  site.onMoment = () => undefined;
  for (const machine of etcd.machines) site.start(machine);
  await site.run(maxDelayMs + 4 * 60_000);
  const what = `seed ${seed}: ${site.history.join(', ')}`;
  const staying = stayingIn(site).map(({ name }) => name);
  const fit = etcd.voters.filter(({ id, name }) => etcd.works(id) && staying.includes(name));
  expect(etcd.members, what).toEqual(fit);
  expect(fit.length, what).toBe(staying.length >= 5 ? 5 : 3);
  // At least three nodes stay, so only a removal too many can leave a sole voter.
  expect(
    site.history.filter((voters) => !voters.includes(' ')),
    what,
  ).toEqual([]);
}

function stayingIn({ etcd }: SimulatedSite): Machine[] {
  return etcd.machines.filter(({ isLeaving, isForgotten }) => !isLeaving && !isForgotten);
}

async function eventsOf(site: SimulatedSite, random: Random): Promise<(() => unknown)[]> {
  const { etcd } = site;
  const machine = pick(random, etcd.machines);
  const restartWith = (fields: Partial<Machine>) => () => {
    site.kill(machine, random.integer(20_000));
    Object.assign(machine, fields);
  };
  const mayLeave = stayingIn(site).length > 3;
  // A loss for good is only fair while the site promises to survive one.
  const mayLose =
    etcd.voters.length >= 3 && etcd.members.every(({ id }) => etcd.works(id)) && !(await site.isRemoving());
  const losses = [
    restartWith({ member: undefined }),
    restartWith({ member: machine.member && { ...machine.member, isEmpty: true, isDefragmenting: false } }),
    restartWith({ address: `${machine.address}1` }),
    ...(mayLeave ? [restartWith({ isForgotten: true })] : []),
  ];
  return [
    () => site.join(`n${etcd.machines.length}`, { zone: pick(random, ['x', 'y', 'z']) }),
    () => site.kill(machine, random.integer(2 * lostAfterMs)),
    () => Object.assign(machine, { isLeaving: mayLeave && !machine.isLeaving }),
    () => etcd.machines.map(({ member }) => member && Object.assign(member, { fileBytes: quotaBytes / 4 })),
    ...(mayLose ? [pick(random, losses)] : []),
  ];
}
