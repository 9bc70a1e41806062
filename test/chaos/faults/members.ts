/** Faults of the etcd that a site runs itself. A member loses its data only if `status` shows three healthy ones. */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import { readSiteFile } from '../../../src/store/startup/site/site-file.ts';
import { systemDisk } from '../backends/backend.ts';
import { insist } from '../checks/reader.ts';
import { askSite, hostsOf, type Site } from '../deployment/deployment.ts';
import { followLog } from '../deployment/logs.ts';
import type { Node } from '../deployment/node.ts';
import { chance, type DeploymentPlan, isManaged } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { type Fault, isRunning, namesOf, pickIfAny, untilNoticed } from './fault.ts';

/** The steps in which a site replaces a member. */
const steps = ['remove', 'add', 'promote'];
/** Other faults can hold up a change for as long as they last. */
const stepPatienceMs = 120_000;
const needsRealProcesses = 'Copyset starts etcd as a child process.';
const recordPrefix = 'copyset/d';

function fits({ sites }: DeploymentPlan): boolean {
  return sites.some(isManaged);
}

function managedSites({ deployment }: World): Site[] {
  return deployment.sites.filter(({ plan }) => isManaged(plan));
}

function withoutSpared<T extends { readonly name: string }>({ deployment }: World, all: readonly T[] = []): T[] {
  return all.filter(({ name }) => name !== deployment.plan.sparedNode);
}

/** Returns the voters if the site can lose any one of them for good. */
async function spareVoters(site: Site): Promise<Node[] | undefined> {
  const { members = [], managed } = (await askSite(site))?.status.database ?? {};
  const up = members.filter(({ state, counts }) => state === 'up' && counts).map(({ name }) => name);
  const voters = site.nodes.filter(({ name, host }) => up.includes(name) && isRunning(host));
  const isSettled = managed?.wantedVoters === voters.length && managed.change === undefined;
  return voters.length >= 3 && isSettled ? voters : undefined;
}

/** Returns a function that waits until a coordinator logs a step, which it does just before it calls etcd. */
function watchSteps({ nodes }: Site) {
  const logs = nodes.map((node) => ({ node, read: followLog(node) }));
  return async (step: string) => {
    const pattern = new RegExp(`Changing the members of etcd.*"step":"${step}","node":"(.*?)"`);
    for (const endMs = now() + stepPatienceMs; now() < endMs; await sleep(20)) {
      for (const { node, read } of logs) {
        const subject = pattern.exec(read())?.[1];
        if (subject !== undefined)
          return { coordinator: [node], subject: nodes.filter(({ name }) => name === subject) };
      }
    }
    return undefined;
  };
}

async function interrupt({ timeline }: World, step: string, nodes: readonly Node[], random: Random): Promise<void> {
  const hosts = nodes.map(({ host }) => host).filter(isRunning);
  const losesPower = chance(random, 0.5);
  // With a delay, the kill meets what follows the call, such as the first start of a learner.
  await sleep(pick(random, [0, 0, 300, 1_500]));
  await Promise.all(hosts.map((host) => (losesPower ? host.cutPower() : host.kill())));
  for (const host of hosts) host.boot();
  const what = losesPower ? 'the power fails' : 'all programs are killed';
  timeline.say(`At the step "${step}" of a change of members, ${what} on ${namesOf(hosts)}.`);
}

/** Flips a bit in the key or the value of about every tenth record. */
function flipBits(path: string, random: Random): void {
  const bytes = readFileSync(path);
  for (let at = bytes.indexOf(recordPrefix); at >= 0; at = bytes.indexOf(recordPrefix, at + 1)) {
    const place = Math.min(bytes.length - 1, at + random.integer(60));
    if (chance(random, 0.1)) bytes.writeUInt8(bytes.readUInt8(place) ^ (1 << random.integer(8)), place);
  }
  writeFileSync(path, bytes, { flag: 'r+', flush: true });
}

export const memberFaults: Record<string, Fault> = {
  'killed member of managed etcd': {
    fits,
    needsRealProcesses,
    begin: async (world, random) => {
      const hosts = managedSites(world).flatMap(hostsOf).filter(isRunning);
      const host = pickIfAny(random, withoutSpared(world, hosts));
      if (host === undefined || !(await host.killProgram('etcd'))) return undefined;
      return { text: `The etcd of ${host.name} is killed, and Copyset must start it again.` };
    },
  },
  'flipped bits in a member of managed etcd': {
    fits,
    needsRealProcesses,
    begin: async (world, random) => {
      await untilNoticed(world);
      const site = pick(random, managedSites(world));
      const node = pickIfAny(random, withoutSpared(world, await insist(stepPatienceMs / 2, () => spareVoters(site))));
      if (node === undefined) return undefined;
      const untilStep = watchSteps(site);
      await node.host.kill();
      const directory = node.host.outerPath(systemDisk, 'data');
      const { member } = await readSiteFile(directory);
      flipBits(`${directory}/${member?.folder}/member/snap/db`, random);
      node.host.boot();
      // Until the site has noticed the damage, the next fault could take the data of a second member.
      world.timeline.count('fault: removal of a damaged member', (await untilStep('remove')) !== undefined);
      return { text: `${node.name} has rebooted with flipped bits in its member of etcd.` };
    },
  },
  'kills during a change of members': {
    fits,
    needsRealProcesses,
    begin: async (world, random) => {
      await untilNoticed(world);
      const site = pick(random, managedSites(world));
      const node = pickIfAny(random, withoutSpared(world, await insist(stepPatienceMs / 2, () => spareVoters(site))));
      if (node === undefined) return undefined;
      const untilStep = watchSteps(site);
      await node.host.kill();
      rmSync(node.host.outerPath(systemDisk, 'data', 'etcd'), { recursive: true });
      await node.host.syncDisk(systemDisk);
      node.host.boot();
      world.timeline.say(`${node.name} reboots without the data of its member of etcd.`);
      for (const step of steps) {
        const seen = await untilStep(step);
        world.timeline.count(`fault: kill at the step "${step}"`, seen !== undefined);
        if (seen === undefined) break;
        const choices = [seen.coordinator, seen.subject, site.nodes].map((nodes) => withoutSpared(world, nodes));
        const victims = pick(
          random,
          choices.filter(({ length }) => length > 0),
        );
        await interrupt(world, step, victims, random);
      }
      return { text: `Site ${site.name} is left to finish its change of members.` };
    },
  },
};
