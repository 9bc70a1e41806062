/** Changes of the layout and of the owners of volumes. They are not failures, but they race with everything else. */

import { present } from '../../../../src/base/assert.ts';
import { pick } from '../../../../src/base/random.ts';
import type { Fault, Faults } from './fault.ts';

export const layoutFaults: Faults = {
  'new node': async ({ site }) => {
    if (site.machines.length === site.plan.disks.length) await site.addMachine(site.plan.joiningDisks);
  },
  'drain or its reversal': async ({ world, operator, machine }) => {
    await operator.changeLayout();
    await world.clock.sleep(world.duration(100, 5_000));
    await operator.scrub(machine);
  },
  /** One scrub decides to delete the old copies. Before its deletes arrive, the old layout returns and is scrubbed. */
  'rival scrubs': async ({ world, site, operator, machine }) => {
    await operator.changeLayout();
    await operator.waitForMoves();
    const released = Promise.withResolvers<void>();
    const isInEngine = site.engines.length > 0 && world.chance(0.7);
    using _ = world.network.apply(({ caller, kind, isReply }) => {
      const isDelete = isInEngine ? kind === 'engine.tombstones' : kind === 'volume.delete' && caller === machine.name;
      return isDelete && !isReply ? { heldUntil: released.promise } : undefined;
    });
    world.watch(operator.scrub(machine));
    await world.clock.sleep(1_000);
    await operator.changeLayout();
    await operator.waitForMoves();
    const others = site.machines.filter((other) => other !== machine);
    world.watch(operator.scrub(pick(world.random, others)));
    await world.clock.sleep(1_000);
    released.resolve();
  },
  /** The deletes for a node are delayed until its volumes have a new owner. */
  'late deletes for a former owner': async ({ world, machine }) => {
    const arrival = world.clock.sleep(world.duration(2_000, 5_000));
    using _ = world.network.apply(({ callee, kind, isReply }) =>
      callee === machine.name && kind === 'volume.delete' && !isReply ? { heldUntil: arrival } : undefined,
    );
    await world.clock.sleep(1_000);
    machine.restart();
    await arrival;
  },
};

/**
 * A node stays away until its fragments are being rebuilt, and then returns with the old ones. It is always the first
 * node, because the replicated buckets would otherwise be left with one node.
 */
export const lossOfNode: Fault = async ({ world, site, operator }) => {
  const machine = present(site.machines[0], 'the first machine');
  machine.crash({ cutsPower: true });
  await world.clock.sleep(world.duration(500, 5_000));
  if (machine.process === undefined) await operator.giveUp(machine);
  await world.clock.sleep(world.duration(1_000, 10_000));
  machine.boot();
};
