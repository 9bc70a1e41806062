/** The commands that check, move and rescue the catalog. */

import { readdir, rm } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { StoreStatus } from '../../../../src/contracts/admin/contract.ts';
import type { IssueCode } from '../../../../src/contracts/admin/issue-codes.ts';
import { systemDisk } from '../../backends/backend.ts';
import { etcdIdentity, installEtcd } from '../../deployment/databases.ts';
import { now } from '../../timeline.ts';
import { dangerous, onlyInDrills, type Topic } from '../case.ts';
import { check, checkEqual, type Desk, rowsOf } from '../desk.ts';
import { checkCopies, checkFixture, newFiles, newFixture, putFiles, readFolder, someFiles } from '../fixtures.ts';
import { changeOptions, flipByte, newEtcd, startGuest } from '../guests.ts';
import { checkHandover, holdLock } from '../locks.ts';

/** Returns a stopped store whose etcd was restored from before the objects `later` were written. */
async function restoredCatalog(desk: Desk) {
  const [{ host, url }, snapshot] = [await newEtcd(desk), desk.newPath()];
  const guest = await startGuest(desk, { options: { catalog: url } });
  const fixture = await newFixture(guest);
  // The snapshot knows the TTL, but not the second lock.
  await holdLock(guest, fixture.bucket, 30);
  await desk.until('a snapshot of etcd', () => host.saveEtcd(snapshot));
  const lock = await holdLock(guest, fixture.bucket, 30);
  const later = await putFiles(guest, fixture.bucket, newFiles(['later']));
  // The guide says that a copy from the last two seconds before a crash is not recognized.
  await sleep(5_000);
  const switchTo = async (directory: string) => {
    await guest.stop();
    await host.kill();
    if (directory === 'restored') await host.restoreEtcd(snapshot, etcdIdentity(host, [host], directory));
    installEtcd([host], directory);
    host.boot();
  };
  await switchTo('restored');
  return { guest, fixture, lock, later, switchTo };
}

function hasIssue({ issues }: StoreStatus, wanted: IssueCode): boolean {
  return issues.some(({ code }) => code === wanted);
}

/** Returns a stopped store that has lost two of its three disks. */
async function lostJournals(desk: Desk) {
  const guest = await startGuest(desk, { disks: 3 });
  const fixture = await newFixture(guest);
  await guest.until('all copies', () => checkCopies(guest, fixture));
  await guest.stop();
  for (const disk of ['disk1', 'disk2']) await guest.node.host.installDisk(disk, 600);
  return { guest, fixture };
}

export const catalog: Topic = {
  drillsOn: ['server'],
  fits: (site) => site.catalog === 'SQLite',
  needsHealth: true,
  commands: {
    'catalog recover': {
      'a healthy store': async (desk) =>
        checkEqual((await desk.value<{ state: string }>('catalog recover')).state, 'healthy', 'the state'),
      'lost journals': onlyInDrills(async (desk) => {
        const { guest, fixture } = await lostJournals(desk);
        const [advice] = rowsOf<{ steps: { command?: string; loses?: string }[] }>(
          await guest.refused('catalog recover', /journal/),
        );
        const command = advice?.steps.find(({ loses }) => loses !== undefined)?.command;
        check(command, 'the advice has a command and names its loss');
        await guest.run(`${command.replace('copyset ', '')} --yes`);
        await guest.start();
        await checkFixture(guest, fixture);
      }),
    },
    'catalog verify': {
      'an intact and a damaged journal': onlyInDrills(async (desk) => {
        await desk.run('catalog verify');
        const guest = await startGuest(desk, { disks: 3 });
        const { bucket } = await newFixture(guest);
        await guest.stop();
        const folder = guest.node.host.outerPath('disk2', 'copyset', 'journal');
        for (const [name, bytes] of Object.entries(await readFolder(folder)))
          if (bytes.includes(bucket)) await flipByte(`${folder}/${name}`, bytes.indexOf(bucket));
        await guest.refused('catalog verify', /disk2/);
      }),
    },
    'catalog rebuild': {
      'a lost database': dangerous(async (desk) => {
        const fixture = await newFixture(desk);
        await desk.refused('catalog rebuild', /running|stop/i);
        await desk.stop();
        const folder = desk.node.host.outerPath(systemDisk, 'data', 'catalog');
        await rm(folder, { recursive: true });
        await desk.change('catalog rebuild');
        check((await readdir(folder)).includes('catalog.sqlite'), 'the database exists');
        await desk.start();
        await checkFixture(desk, fixture);
      }),
    },
    'catalog migrate': {
      'to etcd and back': onlyInDrills(
        dangerous(async (desk) => {
          const [{ bucket }, { url }] = [await newFixture(desk), await newEtcd(desk)];
          for (const target of [url, undefined]) {
            const files = await putFiles(desk, bucket, someFiles());
            const line = `catalog migrate ${target ?? 'sqlite'}`;
            await desk.refused(line, /running|stop|in use/i);
            await desk.stop();
            // The lease of a node that was killed lasts a few seconds.
            if (target === undefined) await sleep(6_000);
            await desk.change(line);
            await changeOptions(desk, { catalog: target });
            await desk.start();
            checkEqual((await desk.status()).database?.engine, target && 'etcd', 'the database');
            await checkFixture(desk, { bucket, files });
          }
        }),
      ),
      'into the catalog of another store': onlyInDrills(async (desk) => {
        const { url } = await newEtcd(desk);
        const [owner, intruder] = [await startGuest(desk, { options: { catalog: url } }), await startGuest(desk)];
        const fixture = await newFixture(owner);
        await intruder.stop();
        await intruder.refused(`catalog migrate ${url}`, /store|empty/);
        await checkFixture(owner, fixture);
      }),
    },
    'catalog accept-loss': {
      'two of three journals': onlyInDrills(
        dangerous(async (desk) => {
          const { guest, fixture } = await lostJournals(desk);
          await guest.refused('catalog accept-loss', /"accepted":false/);
          guest.node.host.boot();
          await sleep(3_000);
          check(
            (await guest.send('PUT', `${fixture.bucket}/early`)).status !== 200,
            'the store waits for the operator',
          );
          await guest.change('catalog accept-loss --yes');
          await checkFixture(guest, fixture);
        }),
      ),
    },
    'catalog accept-old': {
      'a restored database': onlyInDrills(async (desk) => {
        const { guest, fixture, lock } = await restoredCatalog(desk);
        await guest.start();
        await guest.untilStatus('the report of the old catalog', (status) => hasIssue(status, 'catalog.old'));
        await guest.change('catalog accept-old --yes');
        await guest.untilStatus('the end of the report', (status) => !hasIssue(status, 'catalog.old'));
        await checkHandover(guest, lock);
        await checkFixture(guest, fixture);
      }),
      'a preview, and the way back': onlyInDrills(async (desk) => {
        const { guest, fixture, later, switchTo } = await restoredCatalog(desk);
        await guest.start();
        await guest.refused('catalog accept-old', /"accepted":false/);
        // Garbage collection would run several times in this time.
        await sleep(15_000);
        await switchTo('etcd');
        await guest.start();
        await checkFixture(guest, { bucket: fixture.bucket, files: { ...fixture.files, ...later } });
      }),
    },
    'catalog take-volumes': {
      'with a new data directory': onlyInDrills(async (desk) => {
        const { guest, fixture } = await restoredCatalog(desk);
        await guest.node.host.installDisk(systemDisk, 1500);
        await guest.start();
        await guest.untilStatus('the withheld volume', (status) => hasIssue(status, 'volume.withheld'));
        await guest.refused('catalog take-volumes', /"taken":false/);
        await guest.refused('catalog accept-old --yes', /take-volumes/);
        check((await guest.send('GET', `${fixture.bucket}/a/1`)).status !== 200, 'the volume is closed');
        await guest.change('catalog take-volumes --other-site-is-gone');
        await checkFixture(guest, fixture);
      }),
    },
    'clock confirm': {
      'a wrong and the right date': onlyInDrills(async (desk) => {
        const guest = await startGuest(desk);
        const fixture = await newFixture(guest, someFiles(), { expireDays: 5 });
        const aheadMs = 30 * 24 * 3_600_000;
        const lineFor = (ms: number) => `clock confirm ${new Date(ms).toISOString().slice(0, 10)}`;
        await guest.stop();
        guest.node.host.setClock(aheadMs);
        await guest.start();
        await guest.refused(lineFor(now()), /clock/);
        await sleep(10_000);
        await checkFixture(guest, fixture);
        await guest.change(lineFor(now() + aheadMs));
        await guest.until('the expiry', () => checkFixture(guest, { ...fixture, files: {} }));
      }),
    },
  },
};
