/** The commands that change a group of sites, or the replication of a bucket. */

import { setTimeout as sleep } from 'node:timers/promises';
import { pick } from '../../../../src/base/random.ts';
import type { StoreStatus } from '../../../../src/contracts/admin/contract.ts';
import type { GroupStatus } from '../../../../src/contracts/admin/group-service.ts';
import type { Verification } from '../../../../src/contracts/admin/verification.ts';
import type { Key } from '../../clients/endpoints.ts';
import { now } from '../../timeline.ts';
import { dangerous, onlyInDrills, type Topic } from '../case.ts';
import { check, checkEqual, type Desk, uniqueName } from '../desk.ts';
import {
  below,
  checkCopies,
  checkFixture,
  manyFiles,
  newContent,
  newFiles,
  newFixture,
  putFiles,
  someFiles,
  without,
} from '../fixtures.ts';
import { cutOff, damageCopy, installGuest, newEtcd, startGuest } from '../guests.ts';
import {
  checkPair,
  checkReadOnly,
  extraSite,
  invitedSite,
  newPair,
  rolesOf,
  untilConnected,
  untilInSync,
  withGuestHome,
  withGuestReplica,
} from '../replicas.ts';

const inGroup = {
  drillsOn: ['two sites'],
  fits: (_, { sites }) => sites.length > 1,
  needsHealth: true,
} satisfies Partial<Topic>;

async function memberNames(desk: Desk): Promise<string[]> {
  return (await desk.value<GroupStatus>('site ls')).sites.map(({ name }) => name);
}

/** `site rm` runs at the group's home, and `site leave` at the site that goes. Both need --force in the same cases. */
function departure(callOf: (groupHome: Desk, guest: Desk) => readonly [Desk, string]) {
  return {
    'a replica': dangerous(async (desk) => {
      const [pair, groupHome] = [await withGuestReplica(desk), await desk.atGroupHome()];
      const [caller, line] = callOf(groupHome, pair.replica);
      await caller.change(line);
      check(!(await memberNames(groupHome)).includes(pair.replica.node.site), 'the site has left the group');
      await checkReadOnly(pair.replica, pair);
      await checkFixture(desk, { ...pair, files: await putFiles(desk, pair.bucket, someFiles()) });
    }),
    'a standby': async (desk: Desk) => {
      const pair = await withGuestReplica(desk, '--standby REPLICA');
      const [caller, line] = callOf(await desk.atGroupHome(), pair.replica);
      await caller.refused(line, /--force/);
      await caller.change(`${line} --force`);
      await checkFixture(desk, { ...pair, files: await putFiles(desk, pair.bucket, someFiles()) });
    },
    'a home': async (desk: Desk) => {
      const pair = await withGuestHome(desk);
      const [caller, line] = callOf(await desk.atGroupHome(), pair.home);
      await caller.refused(line, /--force/);
      await caller.change(`${line} --force`);
      await checkReadOnly(pair.home, pair);
      await desk.run(`failover ${pair.bucket} --force`);
      await checkFixture(desk, pair);
    },
    'a writer with pending changes': async (desk: Desk) => {
      const pair = await withGuestReplica(desk, '--multi-primary');
      const [caller, line] = callOf(await desk.atGroupHome(), pair.replica);
      await pair.replica.run(`site limit ${desk.node.site} 1KiB`);
      const pending = await putFiles(pair.replica, pair.bucket, newFiles(['large'], 500_000));
      await caller.refused(line, /--force/);
      await pair.replica.run(`site limit ${desk.node.site} off`);
      await desk.run(`bucket replicate ${pair.bucket} --no-multi-primary`);
      await caller.change(line);
      await checkFixture(desk, { ...pair, files: { ...pair.files, ...pending } });
    },
  };
}

export const sites: Topic = {
  ...inGroup,
  commands: {
    'site invite': {
      'for one use': async (desk) => {
        const { guest, groupHome, invitation } = await invitedSite(desk);
        await guest.run(`site join ${invitation}`);
        await (await startGuest(desk)).refused(`site join ${invitation}`, /invitation/);
        await guest.refused('site invite another', /home/);
        await untilConnected(groupHome, guest);
      },
      'in place of a lost site': async (desk) => {
        const [pair, groupHome] = [await withGuestReplica(desk), await desk.atGroupHome()];
        const { site } = pair.replica.node;
        await groupHome.refused(`site invite ${site} --replace`, /--force/);
        await pair.replica.stop();
        const { invitation } = await groupHome.value<{ invitation: string }>(`site invite ${site} --replace`);
        const successor = await startGuest(desk, { site });
        await successor.run(`site join ${invitation}`);
        await checkPair({ ...pair, replica: successor });
      },
    },
    'site join': {
      'a store with a bucket': dangerous(async (desk) => {
        const { guest, invitation } = await invitedSite(desk);
        const own = await newFixture(guest);
        await guest.change(`site join ${invitation}`);
        await untilConnected(desk, guest);
        await checkFixture(guest, own);
      }),
      'with a withdrawn invitation': async (desk) => {
        const { guest, groupHome, invitation } = await invitedSite(desk);
        await groupHome.run(`site rm ${guest.node.site}`);
        await guest.refused(`site join ${invitation}`, /invitation/);
        check(!(await memberNames(groupHome)).includes(guest.node.site), 'the site has stayed outside');
      },
    },
    'site ls': {
      'a site that is cloned': onlyInDrills(async (desk) => {
        const [original, clone, copy] = [await extraSite(desk), await installGuest(desk), desk.newPath()];
        const isReported = ({ issues }: StoreStatus) => issues.some(({ code }) => code === 'site.duplicate');
        await original.node.host.saveDisks(copy);
        // The data directory names the paths of its machine, so the clone rebuilds it from the disk.
        await clone.node.host.restoreDisks(copy, ['disk1']);
        await clone.start();
        for (const each of [desk, original, clone]) await each.untilStatus('the report of the clone', isReported);
        await clone.stop();
        await desk.untilStatus('the end of the report', (status) => !isReported(status));
        await untilConnected(desk, original);
      }),
      'a site that stops': async (desk) => {
        const guest = await extraSite(desk);
        const state = async () =>
          (await desk.value<GroupStatus>('site ls')).sites.find(({ name }) => name === guest.node.site)?.state;
        checkEqual(await state(), 'connected', 'the state of the site');
        await guest.stop();
        await desk.until('the loss of contact', async () => (await state()) === 'unreachable');
      },
    },
    'site rm': departure((groupHome, guest) => [groupHome, `site rm ${guest.node.site}`]),
    'site leave': departure((_, guest) => [guest, 'site leave']),
    'site protect': {
      'two guests, and the end': onlyInDrills(async (desk) => {
        const options = { arbiter: (await newEtcd(desk)).url };
        const [home, replica] = [await startGuest(desk, { options }), await startGuest(desk, { options })];
        const line = `site invite ${replica.node.site} --as ${home.node.site}`;
        await replica.run(`site join ${(await home.value<{ invitation: string }>(line)).invitation}`);
        const fixture = await newFixture(home);
        await replica.refused('site protect', /home/);
        await home.change('site protect');
        const isReady = async () => (await rolesOf(replica, fixture.bucket))?.standby?.state === 'ready';
        await home.until('the standby', isReady);
        await checkPair({ ...fixture, home, replica });
        const later = uniqueName();
        await replica.request('PUT', later);
        checkEqual((await rolesOf(replica, later))?.standby?.site, home.node.site, 'the standby of a new bucket');
        await home.request('DELETE', later);
        checkEqual((await replica.send('HEAD', later)).status, 404, 'the status of a deleted bucket');
        await home.refused('site protect --stop', /--force/);
        await home.change('site protect --stop --force');
        await home.request('PUT', later);
        check((await rolesOf(home, later)) === undefined, 'a new bucket stays in its site');
        check(await isReady(), 'an older bucket keeps its standby');
      }),
    },
    'site take-over': {
      'there and back': dangerous(async (desk) => {
        const first = await desk.atGroupHome();
        const second = pick(
          desk.random,
          desk.inAllSites().filter(({ node }) => node.site !== first.node.site),
        );
        for (const [from, to] of [
          [first, second],
          [second, first],
        ] as const) {
          const { accessKeyId } = await from.value<Key>(`key create ${uniqueName()} --admin read-only`);
          await to.change('site take-over');
          await from.refused(`key set ${accessKeyId} --admin full`, /home/);
          await to.run(`key rm ${accessKeyId}`);
        }
      }),
      'from a home that has revoked a key': onlyInDrills(async (desk) => {
        const [first, guest] = [await desk.atGroupHome(), await extraSite(desk)];
        const key = await first.value<Key>(`key create ${uniqueName()} --admin full`);
        await guest.run('site take-over');
        const reconnect = await cutOff(guest);
        await guest.refused(`key rm ${key.accessKeyId}`, /may still honor/);
        await first.refused('site take-over', /--force/);
        await first.change('site take-over --force');
        await reconnect();
        for (const each of [...desk.inAllSites(), guest])
          await each.until('the end of the key', async () => (await each.ask('GET', '', { key })).status === 403);
      }),
    },
    'site limit': {
      'slow, and off': async (desk) => {
        const pair = await withGuestReplica(desk);
        await desk.change(`site limit ${pair.replica.node.site} 1KiB`);
        await untilInSync(desk, pair.bucket);
        const large = await putFiles(desk, pair.bucket, newFiles(['large'], 500_000));
        await desk.refused(`wait s3://${pair.bucket}/large --timeout 3s`, /durable in 1/);
        await desk.change(`site limit ${pair.replica.node.site} off`);
        await checkPair(pair, { ...pair.files, ...large });
      },
    },
    'site verify': {
      'a replica that has lost an object': async (desk) => {
        const content = newContent();
        const pair = await withGuestReplica(desk, '', { a: content, intact: newContent() });
        const line = `site verify --bucket ${pair.bucket}`;
        const { state, versions } = await desk.value<Verification>(line);
        checkEqual([state, versions], ['equal', 2], 'the result and the number of versions');
        await damageCopy(pair.replica, 'disk1', content);
        await pair.replica.attempt('scrub');
        await desk.refused(line, /lost-in-replica/);
        await desk.change(`${line} --repair`);
        await checkCopies(pair.replica, pair);
      },
      'under traffic': onlyInDrills(async (desk) => {
        checkEqual(
          (await desk.rows<Verification>('site verify')).map(({ state }) => state),
          ['equal', 'equal', 'equal'],
          'the results',
        );
      }),
    },
  },
};

export const replication: Topic = {
  ...inGroup,
  commands: {
    'bucket replicate': {
      'a first replica': dangerous(async (desk) => {
        const [replica, fixture] = [await extraSite(desk), await newFixture(desk)];
        await desk.change(`bucket replicate ${fixture.bucket} --sites ${desk.node.site},${replica.node.site}`);
        await checkPair({ ...fixture, home: desk, replica });
        await checkCopies(replica, fixture);
        await replica.refused(`bucket replicate ${fixture.bucket} --multi-primary`, /home/);
      }),
      'onto a bucket with the same name': async (desk) => {
        const [replica, fixture] = [await extraSite(desk), await newFixture(desk)];
        await replica.request('PUT', fixture.bucket);
        const files = await putFiles(replica, fixture.bucket, newFiles(['a/1', 'own']));
        await desk.refused(
          `bucket replicate ${fixture.bucket} --sites ${desk.node.site},${replica.node.site}`,
          /has|exists/,
        );
        await checkFixture(replica, { ...fixture, files });
      },
      'without a site, and with it again': async (desk) => {
        const [other, pair] = [await extraSite(desk), await withGuestReplica(desk)];
        const line = `bucket replicate ${pair.bucket} --sites ${desk.node.site},${other.node.site}`;
        await desk.refused(line, /--force/);
        await desk.change(`${line} --force`);
        await checkReadOnly(pair.replica, pair);
        await desk.request('DELETE', `${pair.bucket}/a/1`);
        await desk.change(`${line},${pair.replica.node.site}`);
        await checkPair(pair, without(pair.files, 'a/1'));
      },
      'a standby, and none': dangerous(async (desk) => {
        const { bucket, replica } = await withGuestReplica(desk);
        await desk.change(`bucket replicate ${bucket} --standby ${replica.node.site}`);
        await checkFixture(replica, { bucket, files: await putFiles(desk, bucket, someFiles()) });
        await replica.stop();
        check((await desk.send('PUT', `${bucket}/a/1`)).status !== 200, 'a write needs the standby');
        await desk.refused(`bucket replicate ${bucket} --standby none`, /--force/);
        await desk.change(`bucket replicate ${bucket} --standby none --force`);
        await checkFixture(desk, { bucket, files: await putFiles(desk, bucket, someFiles()) });
      }),
      'latest and local reads': async (desk) => {
        const { bucket, replica } = await withGuestReplica(desk);
        await desk.change(`bucket replicate ${bucket} --reads latest`);
        await untilInSync(replica, bucket);
        const reconnect = await cutOff(replica);
        const files = await putFiles(desk, bucket, someFiles());
        check((await replica.send('GET', `${bucket}/a/1`)).status !== 200, 'the replica serves no old object');
        await reconnect();
        await checkFixture(replica, { bucket, files });
        await desk.refused(`bucket replicate ${bucket} --reads local`, /--force/);
        await desk.change(`bucket replicate ${bucket} --reads local --force`);
        await untilInSync(replica, bucket);
        await cutOff(replica);
        await checkFixture(replica, { bucket, files });
      },
      'many writers, and one': dangerous(async (desk) => {
        const pair = await withGuestReplica(desk);
        await desk.change(`bucket replicate ${pair.bucket} --multi-primary`);
        const reconnect = await cutOff(pair.replica);
        const files = await putFiles(pair.replica, pair.bucket, someFiles());
        await reconnect();
        await desk.change(`bucket replicate ${pair.bucket} --no-multi-primary`);
        await desk.until('a single writer', async () => (await rolesOf(desk, pair.bucket))?.writers === undefined);
        await checkPair(pair, files);
      }),
      'the end': async (desk) => {
        const pair = await withGuestReplica(desk);
        const { bucket, replica } = pair;
        for (const each of [desk, replica]) await each.refused(`bucket replicate ${bucket} --stop`, /--force/);
        await desk.change(`bucket replicate ${bucket} --stop --force`);
        await checkReadOnly(replica, pair);
        await replica.change(`bucket replicate ${bucket} --stop`);
        const files = await putFiles(replica, bucket, someFiles());
        await desk.refused(`bucket replicate ${bucket} --sites ${desk.node.site},${replica.node.site}`, /--force/);
        await checkFixture(replica, { bucket, files });
        await checkFixture(desk, pair);
      },
    },
    wait: {
      'for a site that is cut off': async (desk) => {
        const { bucket, replica } = await withGuestReplica(desk);
        const reconnect = await cutOff(replica);
        const files = await putFiles(desk, bucket, { ...someFiles(), ...newFiles(['step-1/shard', 'step-1/done']) });
        await desk.run(`checkpoint commit s3://${bucket}/step-1/ --step 1`);
        for (const key of ['a/1', 'step-1/'])
          await desk.refused(`wait s3://${bucket}/${key} --sites 2 --timeout 1s`, /durable in 1/);
        await reconnect();
        await desk.change(`wait s3://${bucket}/step-1/ --sites 2`);
        await replica.node.host.cutPower();
        await cutOff(replica);
        await replica.start();
        for (const prefix of ['a/', 'step-1/'])
          await checkFixture(replica, { bucket, files: below(files, prefix) }, prefix);
        await replica.run(`checkpoint latest s3://${bucket}`);
      },
    },
    conflicts: {
      'and the way to the other version': async (desk) => {
        const pair = await withGuestReplica(desk, '--multi-primary');
        const reconnect = await cutOff(pair.replica);
        const earlier = await putFiles(pair.replica, pair.bucket, newFiles(['a/1', 'a/2']));
        await sleep(100);
        await putFiles(desk, pair.bucket, newFiles(['a/1']));
        await reconnect();
        await untilInSync(desk, pair.bucket);
        const rows = await desk.rows<{ key: string; restore: string }>(`conflicts s3://${pair.bucket}`);
        checkEqual(
          rows.map(({ key }) => key),
          ['a/1'],
          'the conflicts',
        );
        for (const line of rows[0]?.restore.split(' && ') ?? []) await desk.run(line.replace('copyset ', ''));
        await checkPair(pair, { ...pair.files, ...earlier });
      },
    },
    undo: {
      'recent deletes in a folder': dangerous(async (desk) => {
        const pair = await withGuestHome(desk);
        const { home, bucket, files } = pair;
        await home.request('DELETE', `${bucket}/a/deep/3`);
        await untilInSync(desk, bucket);
        await sleep(1_500);
        const line = `undo s3://${bucket}/a/ --since ${new Date(now()).toISOString()}`;
        for (const key of ['a/1', 'a/2', 'ab/4']) await home.request('DELETE', `${bucket}/${key}`);
        const newer = await putFiles(home, bucket, newFiles(['a/2']));
        await untilInSync(desk, bucket);
        await home.refused(line, /replica|site/);
        await desk.run(`${line} --dry-run`);
        await checkFixture(home, { bucket, files: newer });
        await desk.change(line);
        await checkPair(pair, { ...below(files, 'a/1'), ...newer });
      }),
      'after garbage collection, without what was given up': async (desk) => {
        const pair = await newPair(await extraSite(desk), await extraSite(desk));
        const { home, replica, bucket, files } = pair;
        await home.run(`rm -r s3://${bucket} --yes`);
        await untilInSync(replica, bucket);
        await replica.change(`undo s3://${bucket}/a/ --forget`);
        await replica.untilStatus('garbage collection', ({ volumes }) => volumes.every(({ blocks }) => blocks <= 1));
        await replica.run(`undo s3://${bucket} --since 1h`);
        await checkPair(pair, without(files, 'a/'));
      },
      'a mass deletion that was intended': async (desk) => {
        const pair = await withGuestReplica(desk, '', manyFiles(110, 1));
        const isReported = ({ issues }: StoreStatus) => issues.some(({ code }) => code === 'data.mass_deletion');
        await desk.run(`rm -r s3://${pair.bucket} --yes`);
        await untilInSync(pair.replica, pair.bucket);
        await pair.replica.untilStatus('the report of the deletion', isReported);
        await pair.replica.change(`undo s3://${pair.bucket} --accept`);
        check(!isReported(await pair.replica.status()), 'the report has ended');
        await checkPair(pair, {});
      },
    },
  },
};
