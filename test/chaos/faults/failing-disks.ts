/** Disks that hang, are slow or return errors, and losses of power that come while some disks lag behind. */
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import type { DiskDefect } from '../backends/backend.ts';
import { insist } from '../checks/reader.ts';
import { startBurst } from '../clients/bursts.ts';
import { hostsOf } from '../deployment/deployment.ts';
import { chance } from '../deployment/plan.ts';
import { runLine } from '../operator/run-line.ts';
import type { World } from '../world.ts';
import { hasDisks } from './disks.ts';
import { type Fault, isRunning } from './fault.ts';
import {
  chooseSafeSite,
  expectInStatus,
  expectService,
  expectSuccess,
  patienceMs,
  type SafeSite,
} from './safe-site.ts';

const needsVirtualTime =
  'A loop device cannot fail or delay single calls, and a process that waits for a frozen one cannot be killed.';

/** `isObvious` means that `status` must soon count the disk as offline. */
function failingDisk(defects: Record<string, DiskDefect>, { isObvious }: { readonly isObvious: boolean }): Fault {
  return {
    fits: hasDisks,
    needsVirtualTime,
    drillsOn: isObvious ? ['server', 'cluster'] : ['coded server'],
    variants: Object.keys(defects),
    // `status` makes no promise about a disk that only works badly.
    isSlowness: !isObvious,
    affects: isObvious ? ['repair', 'collection'] : ['scrub'],
    begin: async (world, random, variant) => {
      const safe = await chooseSafeSite(world, random);
      if (safe === undefined) return undefined;
      const {
        site,
        volume: { id, node, disk },
      } = safe;
      const name = `the disk ${disk} of ${node.name}`;
      const repair = node.host.injectDefect(disk, defects[variant] as DiskDefect);
      world.timeline.say(`From now on, ${name} ${variant}.`);
      await expectService(world, site, { kind: 'reads', despite: `only ${name} ${variant}` }, random);
      // In a random run, the operator may have chosen a write quorum that needs every disk.
      if (world.plan.drill !== undefined)
        await expectService(world, site, { kind: 'writes', despite: `only ${name} ${variant}` }, random);
      else await Promise.all(startBurst(world, site.nodes, random));
      if (isObvious)
        await expectInStatus(
          world,
          pick(random, site.nodes),
          `that ${name} ${variant}`,
          ({ volumes, problems }) => problems.length > 0 && volumes.find((each) => each.id === id)?.state !== 'active',
        );
      const end = async () => {
        world.timeline.count('fault: calls that a disk has disturbed', repair() > 0);
        // Only a loss of power shows what a failed sync has dropped.
        if (!isRunning(node.host) || !defects[variant]?.errorRates?.sync) return `Now ${name} works again.`;
        await node.host.cutPower();
        node.host.boot();
        return `After a loss of power, ${name} works again.`;
      };
      return { text: `Site ${site.name} serves its clients although ${name} ${variant}.`, end };
    },
  };
}

/** Only one disk is fast, so a write that is acknowledged too early is on that one at most. */
async function cutPowerAfterAnswer(world: World, { site, volumes, volume }: SafeSite, random: Random): Promise<void> {
  const slow = world.plan.backend === 'real' ? [] : volumes.filter((each) => each !== volume);
  const repairs = slow.map(({ node, disk }) => node.host.injectDefect(disk, { delayMs: pick(random, [20, 100, 300]) }));
  const answered = Promise.withResolvers<void>();
  const changes = startBurst(world, site.nodes, random);
  let awaited = 1 + random.integer(Math.ceil(changes.length / 2));
  for (const change of changes) void change.then((isMade) => isMade && --awaited === 0 && answered.resolve());
  await Promise.race([answered.promise, Promise.all(changes)]);
  await Promise.all(hostsOf(site).map((host) => host.cutPower()));
  world.timeline.count('fault: loss of power right after an answer', awaited <= 0);
  for (const repair of repairs) repair();
}

const blackout: Fault = {
  fits: hasDisks,
  drillsOn: ['server', 'cluster', 'coded cluster'],
  variants: ['again and again', 'a disk does not come back'],
  begin: async (world, random, variant) => {
    const safe = await chooseSafeSite(world, random);
    if (safe === undefined || !hostsOf(safe.site).every(isRunning)) return undefined;
    const {
      site,
      volume: { node, disk },
    } = safe;
    const hosts = hostsOf(site);
    const losesDisk = variant === 'a disk does not come back';
    const buckets = await node.admin.listBuckets({ withoutCounting: true }).catch(() => undefined);
    if (losesDisk && !buckets?.every(({ writeQuorum }) => writeQuorum > 1)) return undefined;
    for (let round = 0; round < (losesDisk ? 1 : 3); round++) {
      await cutPowerAfterAnswer(world, safe, random);
      if (losesDisk) await node.host.installDisk(disk, 600);
      for (const host of hosts) host.boot();
      if (chance(random, 0.5)) {
        // A second power loss interrupts the recovery.
        await sleep(random.integer(1_500));
        await Promise.all(hosts.map((host) => host.cutPower()));
        for (const host of hosts) host.boot();
      }
      for (const each of site.nodes) await insist(patienceMs, async () => (await each.isReady()) || undefined);
    }
    const ending = losesDisk ? `, and the disk ${disk} of ${node.name} is empty afterwards` : ' several times';
    return { text: `The power has failed in all of ${site.name}${ending}.` };
  },
};

/** The checks of the watermark look at the target afterwards. */
const blackoutWithFileServer: Fault = {
  needsVirtualTime: "The shared folders of real machines are on the test's own file system.",
  variants: ['after a backup', 'after pruning'],
  begin: async (world, random, variant) => {
    const { deployment } = world;
    const safe = await chooseSafeSite(world, random);
    if (safe === undefined || !deployment.hosts.every(isRunning)) return undefined;
    const { node } = safe.volume;
    const { code, out } = await runLine(world, node, 'copyset backup create --json', patienceMs);
    if (code !== 0) return undefined;
    if (variant === 'after pruning') await runLine(world, node, 'copyset backup prune', patienceMs);
    await Promise.all(deployment.hosts.map((host) => host.cutPower()));
    for (const name of ['target', `backups-${node.site}`])
      deployment.network.cutPowerOfFolder?.(deployment.shared(name));
    for (const host of deployment.hosts) host.boot();
    await expectSuccess(world, node, `copyset backup verify --at ${/"snapshot":\{"id":"(\w+)"/.exec(out)?.[1]}`);
    return { text: 'The power has failed everywhere, also on the file server with the backups and the target.' };
  },
};

export const failingDiskFaults: Record<string, Fault> = {
  'failed disk': failingDisk(
    {
      hangs: { isHung: true },
      'refuses writes': { errorRates: { write: 1 } },
      'fails every sync': { errorRates: { sync: 1 } },
    },
    { isObvious: true },
  ),
  'unreliable disk': failingDisk(
    {
      'is slow': { delayMs: 400 },
      'fails every read': { errorRates: { read: 1 } },
      'fails some calls': { errorRates: { read: 0.1, write: 0.1, sync: 0.1 } },
    },
    { isObvious: false },
  ),
  'blackout of a site': blackout,
  'blackout with the file server': blackoutWithFileServer,
};
