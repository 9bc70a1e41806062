/** The commands for the nodes of a site. */
import type { VolumeStatus } from '../../../../src/contracts/admin/contract.ts';
import type { NodeStatus } from '../../../../src/contracts/admin/site-status.ts';
import { stopSpareNodes } from '../../checks/survival.ts';
import { addDisk } from '../../deployment/deployment.ts';
import { isManaged } from '../../deployment/plan.ts';
import { now } from '../../timeline.ts';
import { dangerous, onlyInDrills, type Topic } from '../case.ts';
import { check, checkEqual, type Desk } from '../desk.ts';
import { checkCopies, checkFixture, type Fixture, manyFiles, newFixture, someFiles } from '../fixtures.ts';
import { changeOptions, installGuest, startGuest } from '../guests.ts';

function otherNodes(desk: Desk): [Desk, Desk] {
  return desk.site.nodes.filter((node) => node !== desk.node).map((node) => desk.at(node)) as [Desk, Desk];
}

async function entryOf(desk: Desk, { node }: Desk): Promise<NodeStatus | undefined> {
  return (await desk.status()).nodes?.find(({ name }) => name === node.name);
}

async function stopNode(desk: Desk, victim: Desk): Promise<void> {
  await victim.stop();
  await desk.until(`the end of ${victim.node.name}`, async () => (await entryOf(desk, victim))?.state === 'down');
}

/** Adds a node, which leaves when the case ends. If the site refuses that, its machine joins the deployment. */
async function extraNode(desk: Desk): Promise<Desk> {
  const guest = await installGuest(desk, { site: desk.site.name, options: desk.site.options });
  desk.afterwards(async () => {
    try {
      if ((await entryOf(desk, guest)) === undefined) return;
      await stopNode(desk, guest);
      await desk.run(`node forget ${guest.node.name}`);
    } catch (error) {
      desk.world.deployment.hosts.push(guest.node.host);
      guest.node.host.boot();
      throw error;
    }
  });
  await guest.start();
  await desk.until('the new node', async () => (await entryOf(desk, guest))?.disks === 'active');
  await desk.untilSettled();
  return guest;
}

async function spreadFixture(desk: Desk, copies = 3): Promise<Fixture> {
  const fixture = await newFixture(desk, manyFiles(24), { copies });
  await desk.untilSettled();
  return fixture;
}

export const nodes: Topic = {
  drillsOn: ['cluster'],
  fits: (site) => site.nodes.length >= 3 && !site.hasS3Volumes && !isManaged(site),
  needsHealth: true,
  commands: {
    'node ls': {
      'and a node with other settings': onlyInDrills(async (desk) => {
        const guest = await extraNode(desk);
        for (const percent of [33, undefined]) {
          await guest.stop();
          await changeOptions(guest, { 'mass-delete-percent': percent });
          await guest.start();
          const isReported = percent !== undefined;
          await desk.untilStatus(
            isReported ? 'the warning' : 'the end of the warning',
            ({ issues }) => issues.some(({ code }) => code === 'node.settings_differ') === isReported,
          );
        }
      }),
      'all nodes': async (desk) => {
        const up = (await desk.value<NodeStatus[]>('node ls')).filter(({ state }) => state === 'up');
        for (const { name } of desk.site.nodes)
          check(
            up.some((each) => each.name === name),
            `${name} is up`,
          );
      },
    },
    'node drain': {
      'and the loss of the node': dangerous(async (desk) => {
        const [guest, fixture] = [await extraNode(desk), await spreadFixture(desk)];
        await desk.change(`node drain ${guest.node.name}`);
        await guest.stop();
        await checkCopies(desk, fixture);
      }),
      'a dry run, and the way back': async (desk) => {
        const [guest, fixture] = [await extraNode(desk), await spreadFixture(desk)];
        for (const [flag, disks] of [
          ['--dry-run', 'active'],
          ['', 'drained'],
          ['--undo', 'active'],
        ]) {
          await desk.change(`node drain ${guest.node.name} ${flag}`);
          checkEqual((await entryOf(desk, guest))?.disks, disks, 'the disks of the node');
          await checkCopies(desk, fixture);
        }
      },
      'one of three nodes': onlyInDrills(async (desk) => {
        const { name } = desk.node;
        const volume = (await desk.status()).volumes.find(({ node }) => node === name)?.id;
        for (const line of [`node drain ${name}`, `volume drain ${volume}`]) await desk.refused(line, /nodes|domains/);
        // With a second disk elsewhere, there are enough disks for three copies, but not enough nodes.
        const [other] = otherNodes(desk);
        const { id } = await other.value<VolumeStatus>(`volume add ${await addDisk(other.node.host)}`);
        for (const verb of ['drain', 'retire']) await desk.refused(`volume ${verb} ${volume}`, /nodes|domains|--force/);
        for (const verb of ['drain', 'forget']) await desk.run(`volume ${verb} ${id}`);
        checkEqual((await entryOf(desk, desk))?.disks, 'active', 'the disks of the node');
      }),
    },
    'node replace': {
      'by itself, with new disks': onlyInDrills(
        dangerous(async (desk) => {
          const [[victim], fixture] = [otherNodes(desk), await spreadFixture(desk)];
          await victim.stop();
          await victim.node.host.installDisk('disk1', 600);
          await victim.start();
          await desk.until('the node', async () => (await entryOf(desk, victim))?.state === 'up');
          await desk.change(`node replace ${victim.node.name}`);
          await checkCopies(desk, fixture);
        }),
      ),
      'a lost node': async (desk) => {
        const [old, successor, fixture] = [await extraNode(desk), await extraNode(desk), await spreadFixture(desk)];
        await stopNode(desk, old);
        await desk.change(`node replace ${old.node.name} ${successor.node.name}`);
        await checkCopies(desk, fixture);
      },
    },
    'node forget': {
      'a running and a lost node': dangerous(async (desk) => {
        const [guest, fixture] = [await extraNode(desk), await spreadFixture(desk)];
        await desk.refused(`node forget ${guest.node.name}`, /running|is up/);
        await stopNode(desk, guest);
        await desk.change(`node forget ${guest.node.name}`);
        checkEqual(await entryOf(desk, guest), undefined, 'the node');
        await checkCopies(desk, fixture);
      }),
      'with the last copies': onlyInDrills(async (desk) => {
        const [guest, fixture] = [await extraNode(desk), await spreadFixture(desk, 1)];
        await desk.refused(`node maintenance on ${guest.node.name}`, /fail|cop(y|ies)/);
        await stopNode(desk, guest);
        await desk.refused(`node forget ${guest.node.name}`, /cop(y|ies)/);
        await guest.start();
        await desk.untilSettled();
        await desk.run(`node drain ${guest.node.name}`);
        await guest.stop();
        await checkCopies(desk, fixture);
      }),
    },
    'node maintenance': {
      'and the stop of the node': async (desk) => {
        const [victim] = otherNodes(desk);
        desk.runAfterwards(`node maintenance off ${victim.node.name}`);
        await desk.change(`node maintenance on ${victim.node.name}`);
        check((await entryOf(desk, victim))?.isInMaintenance, 'the node is in maintenance');
        const assurance = {
          asked: desk.node,
          victims: [victim.node],
          promise: 'writes',
          source: '`node maintenance`',
        } as const;
        await stopSpareNodes(desk.world, assurance, desk.random);
      },
      'two nodes at once': onlyInDrills(async (desk) => {
        desk.runAfterwards('node maintenance off');
        const results = await Promise.all(
          otherNodes(desk).map((each) => each.attempt(`node maintenance on ${each.node.name}`)),
        );
        checkEqual(results.filter(({ code }) => code === 0).length, 1, 'the number of nodes that may stop');
        await desk.refused(`node maintenance on ${desk.node.name}`, /fail|stop/);
      }),
    },
    'node wait': {
      'while another node is down': onlyInDrills(async (desk) => {
        const [victim] = otherNodes(desk);
        await stopNode(desk, victim);
        const fixture = await newFixture(desk, manyFiles(24));
        await desk.refused('node wait --timeout 1s', /Do not stop/);
        await desk.refused(`node maintenance on ${desk.node.name}`, /fail|stop/);
        await desk.refused(`node forget ${victim.node.name}`, /nodes/);
        await Promise.all([victim.start(), desk.change('node wait')]);
        await checkCopies(desk, fixture);
      }),
    },
  },
};

/** A small site of its own costs less than changing the deployment, and may lose its quorum. */
const smallSite = { options: { replicas: 1, 'catalog-copy-period': '2s' } };

function setUpLine({ node }: Desk, verb: string): string {
  return `node ${verb} --node-listen ${node.host.address}:9001 --no-start`;
}

async function foundSite(desk: Desk) {
  const first = await installGuest(desk, smallSite);
  const { invitation } = await first.value<{ invitation: string }>(setUpLine(first, 'init --tls off'));
  await first.start();
  return { first, invitation };
}

async function siteOfTwo(desk: Desk) {
  const [{ first, invitation }, second] = [await foundSite(desk), await installGuest(desk, smallSite)];
  await second.change(setUpLine(second, `join ${invitation}`));
  await second.start();
  const fixture = await first.until('a second disk', () => newFixture(first, someFiles(), { copies: 2 }));
  await first.until('all copies', () => checkCopies(first, fixture));
  await first.untilStatus('two members', ({ database }) => database?.managed?.voters === 2);
  return { first, second, fixture };
}

export const managed: Topic = {
  drillsOn: ['server'],
  needsRealProcesses: 'The nodes start etcd as a child process.',
  commands: {
    'node init': {
      'a single server': onlyInDrills(async (desk) => {
        const guest = await startGuest(desk, smallSite);
        const fixture = await newFixture(guest);
        await guest.refused(setUpLine(guest, 'init'), /running|in use|stop/i);
        await guest.stop();
        await guest.change(setUpLine(guest, 'init --tls off'));
        await guest.start();
        await guest.untilStatus('its own etcd', ({ database }) => database?.managed?.voters === 1);
        await checkFixture(guest, fixture);
      }),
    },
    'node invite': {
      'in place of an earlier invitation': onlyInDrills(async (desk) => {
        const [{ first, invitation: earlier }, second] = [await foundSite(desk), await installGuest(desk, smallSite)];
        const { invitation } = await first.value<{ invitation: string }>('node invite');
        await second.refused(setUpLine(second, `join ${earlier}`), /invitation/);
        await second.run(setUpLine(second, `join ${invitation}`));
        await first.until('the new node', async () => (await entryOf(first, second)) !== undefined);
      }),
    },
    'node join': {
      'a second node': onlyInDrills(async (desk) => {
        const { second, fixture } = await siteOfTwo(desk);
        await checkFixture(second, fixture);
      }),
    },
    'node reconnect': {
      'after all nodes have got another port': onlyInDrills(async (desk) => {
        const { first, second, fixture } = await siteOfTwo(desk);
        const addressOf = ({ node }: Desk) => `${node.host.address}:9011`;
        await first.refused('node reconnect a:b', /not an address/);
        for (const each of [second, first]) await each.stop();
        for (const each of [first, second]) {
          await changeOptions(each, { 'node-listen': addressOf(each) });
          await each.change(`node reconnect ${[first, second].map(addressOf).join()}`);
        }
        // Neither of two members has a quorum without the other.
        await Promise.all([first.start(), second.start()]);
        await checkFixture(second, fixture);
      }),
    },
    'node rekey': {
      'with a node that is left out': onlyInDrills(async (desk) => {
        const { first, second, fixture } = await siteOfTwo(desk);
        const { siteKey } = await first.value<{ siteKey: string }>('node rekey');
        await first.stop();
        first.disturb(`The operator starts ${first.node.name}.`);
        first.node.host.boot();
        // The two members refuse each other, so neither node has a catalog.
        await second.until(
          'the exclusion of the old key',
          async () => (await second.send('GET', `${fixture.bucket}/a/1`)).status !== 200,
        );
        await second.change(`node rekey ${siteKey}`);
        await second.stop();
        await second.start();
        await checkFixture(second, fixture);
      }),
    },
    'catalog replace-etcd': {
      'after the loss of one of two members': onlyInDrills(async (desk) => {
        const { first, second, fixture } = await siteOfTwo(desk);
        const writtenMs = now();
        const line = `catalog replace-etcd --lost ${first.node.name} --yes`;
        await second.refused(line, /catalog/);
        await first.until('two copies of the catalog', async () => {
          const elapsedMs = now() - writtenMs;
          return (
            (await first.status()).catalogCopies?.filter(({ exists, ageMs }) => exists && ageMs < elapsedMs).length ===
            2
          );
        });
        await first.stop();
        await second.refused('catalog replace-etcd --yes', /--lost/);
        await second.change(line);
        await checkFixture(second, fixture);
        await second.until('the missing node in the status', async () =>
          (await second.status()).issues.some(({ code }) => code === 'node.left_out'),
        );
      }),
    },
  },
};
