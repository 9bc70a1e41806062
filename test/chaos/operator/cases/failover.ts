/** The commands for the outage of a site, and for its return. */

import { setTimeout as sleep } from 'node:timers/promises';
import { publishedBucket } from '../../deployment/plan.ts';
import { dangerous, onlyInDrills, type Topic } from '../case.ts';
import { checkEqual, type Desk, required } from '../desk.ts';
import { checkFixture, type Files, newFiles, putFiles, someFiles, without } from '../fixtures.ts';
import { checkHandover, holdLock } from '../locks.ts';
import { checkPair, extraSite, rolesOf, splitPair, untilConnected, untilInSync, withGuestHome } from '../replicas.ts';

async function checkHome(desk: Desk, bucket: string): Promise<void> {
  checkEqual((await rolesOf(desk, bucket))?.home, desk.node.site, `the home of ${bucket}`);
}

async function rejoinedPair(desk: Desk) {
  const pair = await splitPair(desk);
  await pair.home.run(`bucket rejoin ${pair.bucket}`);
  return pair;
}

async function checkSetAside(desk: Desk, bucket: string, files: Files): Promise<void> {
  await checkFixture(desk, { bucket: `${bucket}.unreplicated`, files });
}

export const failover: Topic = {
  drillsOn: ['two sites'],
  fits: (_, { sites }) => sites.length > 1,
  needsHealth: true,
  commands: {
    failover: {
      'with pending changes': dangerous(async (desk) => {
        const pair = await withGuestHome(desk);
        await desk.run(`failover ${pair.bucket} --dry-run`);
        await checkHome(pair.home, pair.bucket);
        await pair.home.run(`site limit ${desk.node.site} 64KiB`);
        const files = await putFiles(pair.home, pair.bucket, newFiles(Object.keys(pair.files), 60_000));
        await desk.change(`failover ${pair.bucket}`);
        await pair.home.stop();
        await checkHome(desk, pair.bucket);
        await checkFixture(desk, { ...pair, files });
      }),
      'to a standby, by force': dangerous(async (desk) => {
        const { home, bucket } = await withGuestHome(desk, '--standby REPLICA');
        const files = await putFiles(home, bucket, someFiles());
        await home.stop();
        await desk.refused(`failover --from ${home.node.site}`, /--force/);
        await desk.change(`failover --from ${home.node.site} --force`);
        await checkFixture(desk, {
          bucket,
          files: { ...files, ...(await putFiles(desk, bucket, newFiles(['later']))) },
        });
      }),
      'while a lock is held': onlyInDrills(async (desk) => {
        const { home, bucket } = await withGuestHome(desk);
        const lock = await holdLock(home, bucket, 10);
        await desk.change(`failover ${bucket}`);
        await checkHandover(desk, lock);
      }),
      'by force, while a lock is held': onlyInDrills(async (desk) => {
        const { home, bucket } = await withGuestHome(desk);
        const lock = await holdLock(home, bucket, 20);
        await untilInSync(home, bucket);
        await home.stop();
        await desk.change(`failover ${bucket} --force`);
        await checkHandover(desk, lock);
      }),
      'to the replica that has less': async (desk) => {
        const behind = await extraSite(desk);
        const pair = await withGuestHome(desk);
        const { home, bucket } = pair;
        await untilConnected(home, behind);
        await home.run(
          `bucket replicate ${bucket} --sites ${[home, desk, behind].map(({ node }) => node.site).join()}`,
        );
        await untilInSync(behind, bucket);
        await behind.stop();
        const files = await putFiles(home, bucket, someFiles());
        await untilInSync(desk, bucket);
        await home.stop();
        await behind.start();
        await untilConnected(desk, behind);
        await behind.change(`failover ${bucket} --force`);
        await checkHome(behind, bucket);
        await checkFixture(behind, { bucket, files });
      },
    },
    failback: {
      'with writes that only the old home has': dangerous(async (desk) => {
        const pair = await splitPair(desk);
        await pair.home.change('failback');
        await checkHome(pair.home, pair.bucket);
        await checkPair(pair);
        await checkSetAside(pair.home, pair.bucket, pair.pending);
      }),
      'without moving back': async (desk) => {
        const pair = await splitPair(desk);
        await pair.home.change('failback --stay');
        await checkHome(desk, pair.bucket);
        await checkPair(pair);
      },
    },
    'bucket rejoin': {
      'an old home': dangerous(async (desk) => {
        const pair = await splitPair(desk);
        await desk.refused(`bucket rejoin ${pair.bucket}`, /home/);
        await pair.home.change(`bucket rejoin ${pair.bucket}`);
        await checkFixture(pair.home, pair);
        await checkSetAside(pair.home, pair.bucket, pair.pending);
      }),
    },
    unreplicated: {
      copy: dangerous(async (desk) => {
        const { pending, ...pair } = await rejoinedPair(desk);
        const listed = (await pair.home.rows<{ key?: string }>('unreplicated')).flatMap(({ key }) => key ?? []);
        checkEqual(listed, Object.keys(pending), 'the writes that were set aside');
        const copy = `unreplicated s3://${pair.bucket} --copy-to s3://${pair.bucket}`;
        await pair.home.refused(`${copy}/`, /prefix of their own/);
        await pair.home.run(`${copy}/set-aside/`);
        const copies = Object.fromEntries(Object.entries(pending).map(([key, file]) => [`set-aside/${key}`, file]));
        await checkPair(pair, { ...pair.files, ...copies });
        await checkSetAside(pair.home, pair.bucket, pending);
      }),
      discard: async (desk) => {
        const { pending, ...pair } = await rejoinedPair(desk);
        await pair.home.refused('unreplicated --discard', /--force/);
        await pair.home.change(`unreplicated s3://${pair.bucket}/a/ --discard --force`);
        await checkSetAside(pair.home, pair.bucket, without(pending, 'a/'));
        await checkPair(pair);
      },
    },
  },
};

/**
 * These cases move the tenants' buckets, which needs `--force` because they have open uploads. The moves are still
 * planned ones, so the judge excuses nothing.
 */
export const moves: Topic = {
  drillsOn: ['three sites', 'two sites'],
  fits: (_, { sites }) => sites.length > 1,
  commands: {
    failover: {
      'a bucket in use, there and back': dangerous(async (desk) => {
        const { home, sites } = required(await rolesOf(desk, publishedBucket), 'a replicated bucket');
        for (const site of [...sites.filter((each) => each !== home), home]) {
          await desk.inSite(site).change(`failover ${publishedBucket} --force`);
          await checkHome(desk.inSite(site), publishedBucket);
          await sleep(2_000);
        }
      }),
    },
    failback: {
      'a whole site in use': onlyInDrills(
        dangerous(async (desk) => {
          const [east, west] = [desk.inSite('east'), desk.inSite('west')];
          const duties = async (each: Desk) => {
            const { replication = [], group, targets = [], edges = [] } = await each.status();
            const homes = [group, ...replication].filter((part) => part?.home === each.node.site);
            return { homes: homes.length, names: [...targets, ...edges].map(({ name }) => name) };
          };
          const before = await duties(east);
          await west.change('failover --from east --force');
          checkEqual(await duties(west), before, 'the duties of west');
          await sleep(5_000);
          await east.change('failback --force');
          checkEqual(await duties(east), before, 'the duties of east');
        }),
      ),
    },
    'bucket replicate': {
      'weaker settings for buckets in use': onlyInDrills(async (desk) => {
        const home = desk.inSite('east');
        for (const { bucket, standby, failsOverAutomatically } of await home.node.admin.listReplication(
          {},
          home.call,
        )) {
          await home.refused(`bucket replicate ${bucket} --stop`, /--force/);
          if (standby !== undefined) await home.refused(`bucket replicate ${bucket} --multi-primary`, /standby/);
          if (!failsOverAutomatically) continue;
          await home.refused(`bucket replicate ${bucket} --failover manual`, /--force/);
          for (const mode of ['manual --force', 'automatic --force']) {
            await home.change(`bucket replicate ${bucket} --failover ${mode}`);
            await home.until(
              'the standby',
              async () =>
                (await rolesOf(desk.inSite(standby?.site ?? ''), bucket))?.failsOverAutomatically ===
                mode.startsWith('automatic'),
            );
          }
        }
      }),
    },
  },
};
