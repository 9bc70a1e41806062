/** Another program takes all free space of disks. */

import { pick } from '../../../src/base/random.ts';
import { systemDisk } from '../backends/backend.ts';
import { insist } from '../checks/reader.ts';
import { probe } from '../checks/survival.ts';
import { chance } from '../deployment/plan.ts';
import { runLine } from '../operator/run-line.ts';
import { now } from '../timeline.ts';
import { chooseNodeWithDisks, dataDisksOf, hasDisks } from './disks.ts';
import type { Fault } from './fault.ts';
import { expectInStatus, expectService, patienceMs } from './safe-site.ts';

/** These commands write to the system disk. They may fail, but not with an internal error. */
const writingCommands = ['backup ls', 'backup create', 'backup verify', 'catalog verify', 'doctor'];

const fullDisk: Fault = {
  fits: hasDisks,
  drillsOn: ['server', 'cluster'],
  variants: ['one volume', 'all volumes of a node', 'system disk'],
  affects: ['collection'],
  begin: async (world, random, variant) => {
    const node = chooseNodeWithDisks(world, random);
    if (node === undefined) return undefined;
    const { host } = node;
    const isSystem = variant === 'system disk';
    const ofVolumes = variant === 'one volume' ? [pick(random, dataDisksOf(host))] : dataDisksOf(host);
    const disks = isSystem ? [systemDisk] : ofVolumes;
    const subject = `${disks.join(', ')} of ${host.name}`;
    const period = { host: host.name, fromMs: now(), toMs: Infinity };
    if (isSystem) world.history.fullSystemDisks.push(period);
    // The second round takes the reserves that the server has given up.
    for (let round = 0; round < 2; round++) {
      for (const disk of disks) await host.fillDisk(disk);
      if (round === 0) await probe(world, node, 'writes', random);
    }
    if (world.plan.drill !== undefined) {
      const codes = isSystem ? /^node\.system_disk_/ : /^volume\.full$/;
      await expectInStatus(world, node, `that ${subject} is full`, ({ issues }) =>
        issues.some(({ code }) => codes.test(code)),
      );
      await expectService(
        world,
        world.deployment.site(node.site),
        { kind: 'reads', despite: `${subject} is only full` },
        random,
      );
    }
    for (const command of isSystem ? writingCommands : []) await runLine(world, node, `copyset ${command}`);
    if (chance(random, 0.5)) {
      await host.kill();
      host.boot();
      world.timeline.say(`${host.name} reboots while ${subject} is full.`);
      await insist(patienceMs / 6, async () => (await node.isReady()) || undefined);
    }
    const end = async () => {
      for (const disk of disks) await host.freeDisk(disk);
      period.toMs = now();
      return `There is space again on ${subject}.`;
    };
    return { text: `Another program has filled ${subject}.`, end };
  },
};

export const fullDiskFaults: Record<string, Fault> = {
  'full disk': fullDisk,
  'full system disk': {
    ...fullDisk,
    needsRealProcesses: 'In the simulation, SQLite meets a full disk only when it commits, and etcd is a model.',
    drillsOn: ['server', 'managed cluster'],
    variants: ['system disk'],
    affects: [],
  },
};
