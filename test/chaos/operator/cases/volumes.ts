/** The commands for volumes and for the copies on them. */

import { readFile, rm } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { pick } from '../../../../src/base/random.ts';
import type { NewBucket, StoreStatus, VolumeStatus } from '../../../../src/contracts/admin/contract.ts';
import type { BlockCopies } from '../../../../src/contracts/admin/object-data.ts';
import { isWhole } from '../../../support/whole.ts';
import { lifecycleOf, rule } from '../../clients/own-bucket.ts';
import { addDisk, rootKey } from '../../deployment/deployment.ts';
import { dangerous, onlyInDrills, type Topic } from '../case.ts';
import { check, checkEqual, type Desk, required, rowsOf } from '../desk.ts';
import {
  checkCopies,
  checkFixture,
  checkFolder,
  type Fixture,
  manyFiles,
  newContent,
  newFiles,
  newFixture,
  newFolder,
  putFiles,
  readFolder,
  someFiles,
} from '../fixtures.ts';
import { damageCopy, findOnDisk, newEtcd, startGuest } from '../guests.ts';
import { watchMargins } from '../margins.ts';

/** Enough objects that every volume has copies of some. */
const spreadCount = 24;

function diskOf(path: string): string {
  return basename(dirname(path));
}

async function volumeAt(desk: Desk, path: string): Promise<VolumeStatus | undefined> {
  const { volumes, node } = await desk.status();
  return volumes.find((each) => each.path === path && each.node === node);
}

/** Returns the path for a volume on a new disk. The volume is taken out again when the case ends. */
async function newDisk(desk: Desk): Promise<string> {
  const path = await addDisk(desk.node.host);
  desk.afterwards(async () => {
    const volume = await volumeAt(desk, path);
    if (volume?.state === 'active') await desk.run(`volume drain ${volume.id}`);
    if (volume !== undefined) await desk.run(`volume forget ${volume.id}`);
  });
  return path;
}

/** Returns an extra volume, and objects of which it has copies. */
async function extraVolume(desk: Desk) {
  const path = await newDisk(desk);
  const { id } = await desk.value<VolumeStatus>(`volume add ${path}`);
  const fixture = await newFixture(desk, manyFiles(spreadCount));
  await desk.untilSettled();
  return { id, path, fixture };
}

async function countCopiesOn(desk: Desk, id: string | undefined, fixture: Fixture): Promise<number> {
  return (await checkCopies(desk, fixture)).filter(({ copies }) => copies.some(({ volume }) => volume === id)).length;
}

async function destroyDisk(desk: Desk, path: string): Promise<void> {
  await desk.node.host.installDisk(diskOf(path), 600);
  desk.disturb(`${desk.node.name} gets an empty disk in place of ${diskOf(path)}.`);
}

async function untilOffline(desk: Desk, id: string): Promise<void> {
  await desk.untilStatus('the loss of the disk', ({ volumes }) =>
    volumes.some((each) => each.id === id && each.state !== 'active'),
  );
}

export const volumes: Topic = {
  drillsOn: ['server', 'cluster'],
  fits: ({ hasS3Volumes }) => !hasS3Volumes,
  needsHealth: true,
  commands: {
    'volume add': {
      'a new disk': dangerous(async (desk) => {
        const [path, fixture] = [await newDisk(desk), await newFixture(desk, manyFiles(spreadCount))];
        await desk.change(`volume add ${path}`);
        await desk.untilSettled();
        const id = (await volumeAt(desk, path))?.id;
        await desk.until('copies on the new volume', async () => (await countCopiesOn(desk, id, fixture)) > 0);
      }),
      'a folder with other files': async (desk) => {
        const files = someFiles();
        const folder = await newFolder(desk, files);
        await desk.refused(`volume add ${folder}`, /empty|files/);
        await checkFolder(folder, files);
      },
    },
    'volume drain': {
      'and the loss of the disk': dangerous(async (desk) => {
        const { id, path, fixture } = await extraVolume(desk);
        await desk.change(`volume drain ${id}`);
        await destroyDisk(desk, path);
        checkEqual(await countCopiesOn(desk, id, fixture), 0, 'the copies on the drained volume');
      }),
    },
    'volume retire': {
      'a broken disk': dangerous(async (desk) => {
        const { id, path, fixture } = await extraVolume(desk);
        await destroyDisk(desk, path);
        await desk.change(`volume retire ${id}`);
        checkEqual(await countCopiesOn(desk, id, fixture), 0, 'the copies on the retired volume');
      }),
    },
    'volume replace': {
      'a working disk': dangerous(async (desk) => {
        const { id, path, fixture } = await extraVolume(desk);
        await desk.change(`volume replace ${id} ${await newDisk(desk)}`);
        checkEqual(await volumeAt(desk, path), undefined, 'the old volume');
        await destroyDisk(desk, path);
        await checkCopies(desk, fixture);
      }),
      'a broken disk': async (desk) => {
        const { id, path, fixture } = await extraVolume(desk);
        await destroyDisk(desk, path);
        await untilOffline(desk, id);
        await desk.change(`volume replace ${id}`);
        checkEqual(await countCopiesOn(desk, id, fixture), 0, 'the copies on the old volume');
        checkEqual((await volumeAt(desk, path))?.state, 'active', 'the new volume');
      },
    },
    'volume forget': {
      'before and after a drain': async (desk) => {
        const { id, path, fixture } = await extraVolume(desk);
        await desk.refused(`volume forget ${id}`, /drain/);
        await desk.run(`volume drain ${id}`);
        await desk.change(`volume forget ${id}`);
        checkEqual(await volumeAt(desk, path), undefined, 'the volume');
        await checkCopies(desk, fixture);
      },
    },
    'volume set': {
      'a small weight': async (desk) => {
        const { id, fixture } = await extraVolume(desk);
        const before = await countCopiesOn(desk, id, fixture);
        await desk.change(`volume set ${id} --weight 0.01`);
        await desk.until('fewer copies', async () => (await countCopiesOn(desk, id, fixture)) < before);
      },
    },
    'volume reweight': {
      'after a small weight': async (desk) => {
        const { id } = await desk.value<VolumeStatus>(`volume add ${await newDisk(desk)} --weight 0.01`);
        const fixture = await newFixture(desk, manyFiles(spreadCount));
        const before = await desk.until('all copies', () => countCopiesOn(desk, id, fixture));
        await desk.change(`volume reweight ${id}`);
        await desk.until('more copies', async () => (await countCopiesOn(desk, id, fixture)) > before);
      },
    },
    'volume ls': {
      'all disks': onlyInDrills(async (desk) => {
        const paths = desk.site.nodes.flatMap(({ host }, at) =>
          (desk.site.plan.nodes[at] ?? []).map((_, disk) => host.path(`disk${disk + 1}`, 'copyset')),
        );
        checkEqual(
          (await desk.rows<VolumeStatus>('volume ls')).map(({ path }) => path).sort(),
          paths.sort(),
          'the volumes',
        );
      }),
    },
  },
};

/** Returns a store with three disks, which each have a copy of the object `a`. */
async function smallStore(desk: Desk) {
  const [guest, content] = [await startGuest(desk, { disks: 3 }), newContent()];
  const fixture = await newFixture(guest, { a: content, intact: newContent() });
  await guest.until('all copies', () => checkCopies(guest, fixture));
  return { guest, fixture, content, host: guest.node.host };
}

/** The restart makes the server forget what it has cached or verified. */
async function damagedStore(desk: Desk, disks: readonly string[]) {
  const store = await smallStore(desk);
  await store.guest.stop();
  await store.guest.start();
  await store.guest.untilSettled();
  for (const disk of disks) await damageCopy(store.guest, disk, store.content);
  return store;
}

function conversion(from: Partial<NewBucket>, flags: string, volumeCount: number) {
  return async (desk: Desk) => {
    const fixture = await newFixture(desk, manyFiles(4, 140_000), from);
    await desk.change(`bucket placement ${fixture.bucket} ${flags}`);
    for (const { placement } of await desk.until('all copies', () => checkCopies(desk, fixture)))
      checkEqual(placement.copies, volumeCount, 'the number of volumes of a block');
    await checkFixture(desk, fixture);
  };
}

async function transition(desk: Desk) {
  const fixture = await newFixture(desk, manyFiles(4, 140_000));
  await desk.change(`bucket placement ${fixture.bucket} --erasure 4+2 --cold`);
  const action = '<Transition><Days>0</Days><StorageClass>STANDARD_IA</StorageClass></Transition>';
  await desk.configure(fixture.bucket, 'lifecycle', lifecycleOf(rule('', action)));
  await desk.until('all fragments', async () => {
    for (const { placement } of await checkCopies(desk, fixture))
      checkEqual(placement.erasure, '4+2', 'the code of a block');
    return true;
  });
  await checkFixture(desk, fixture);
}

/** The catalog is in etcd, because the margin of journals would hide that of the data. */
function slowRepair(command: string) {
  return onlyInDrills(async (desk) => {
    const options = { catalog: (await newEtcd(desk)).url, 'repair-rate': '1MiB' };
    const guest = await startGuest(desk, { disks: 7, options });
    const fixtures = [
      await newFixture(guest, manyFiles(spreadCount, 280_000)),
      await newFixture(guest, manyFiles(spreadCount / 2, 280_000), { erasure: '4+2' }),
    ];
    for (const fixture of fixtures) await guest.until('all copies', () => checkCopies(guest, fixture));
    // The repair of the fullest disk lasts long enough to be watched.
    const { volumes } = await guest.untilSettled();
    const { id, path } = volumes.reduce((most, each) => (each.usedBytes > most.usedBytes ? each : most));
    await destroyDisk(guest, path);
    await untilOffline(guest, id);
    await watchMargins(guest, `${command} ${id}`);
  });
}

export const placement: Topic = {
  drillsOn: ['coded server'],
  commands: {
    'bucket placement': {
      'to a code': onlyInDrills(dangerous(conversion({}, '--erasure 4+2', 6))),
      'to copies': onlyInDrills(conversion({ erasure: '4+2' }, '--copies 4', 4)),
      'to a cold code': onlyInDrills(dangerous(transition)),
      'under traffic': onlyInDrills(async (desk) => {
        const files = await putFiles(desk, 'runs', newFiles(['operator/large'], 140_000));
        await desk.change('bucket placement runs --copies 3');
        checkEqual((await checkCopies(desk, { bucket: 'runs', files }))[0]?.copies.length, 3, 'the number of copies');
      }),
      'to less redundancy': onlyInDrills(async (desk) => {
        const fixture = await newFixture(desk, someFiles(), { copies: 4 });
        for (const flags of ['--copies 3', '--erasure 4+2'])
          await desk.refused(`bucket placement ${fixture.bucket} ${flags}`, /--force/);
        await desk.change(`bucket placement ${fixture.bucket} --copies 3 --force`);
        checkEqual((await checkCopies(desk, fixture))[0]?.copies.length, 3, 'the number of copies');
      }),
    },
    scrub: {
      'damaged copies': onlyInDrills(
        dangerous(async (desk) => {
          const { guest, fixture, host, content } = await damagedStore(desk, ['disk1', 'disk3']);
          await guest.change('scrub');
          for (const disk of ['disk1', 'disk3'])
            check(await findOnDisk(host, disk, content), `${disk} has an intact copy`);
          await checkCopies(guest, fixture);
        }),
      ),
      'a damaged fragment': onlyInDrills(async (desk) => {
        const content = newContent(140_000);
        const fixture = await newFixture(desk, { a: content }, { erasure: '4+2' });
        const [block] = await desk.until('all fragments', () => checkCopies(desk, fixture));
        const { path } = required(
          block?.copies.find(({ fragment }) => fragment?.index === 0),
          'the first fragment',
        );
        await damageCopy(desk, diskOf(path), content);
        await desk.change('scrub --deep');
        await checkCopies(desk, fixture);
      }),
    },
    'object locations': {
      'the disks that have the bytes': onlyInDrills(async (desk) => {
        const [{ host }, content] = [desk.node, newContent()];
        const fixture = await newFixture(desk, { a: content });
        await desk.until('all copies', () => checkCopies(desk, fixture));
        const { copies } = await desk.value<BlockCopies>(`object locations ${fixture.bucket}/a`);
        checkEqual(copies.length, 3, 'the number of copies');
        for (const { path } of copies) check(await findOnDisk(host, diskOf(path), content), `${path} has the object`);
      }),
    },
    'object verify': {
      'a damaged copy': onlyInDrills(async (desk) => {
        const { guest, fixture } = await damagedStore(desk, ['disk2']);
        await guest.run(`object verify ${fixture.bucket}/intact`);
        const [block] = rowsOf<BlockCopies>(await guest.refused(`object verify ${fixture.bucket}/a`, /damaged/));
        checkEqual(
          block?.copies.filter(({ state }) => state !== 'good').map(({ path }) => diskOf(path)),
          ['disk2'],
          'the damaged copies',
        );
      }),
    },
    'object lost': {
      'all copies damaged': onlyInDrills(async (desk) => {
        const { guest } = await damagedStore(desk, ['disk1', 'disk2', 'disk3']);
        await guest.attempt('scrub');
        checkEqual(
          rowsOf<{ key: string }>(await guest.refused('object lost', /key/)).map(({ key }) => key),
          ['a'],
          'the lost objects',
        );
        await guest.untilStatus('the report of the loss', ({ safety }) => safety === 'lost');
      }),
    },
    'volume heal': {
      'a disk without its segments': onlyInDrills(async (desk) => {
        const { guest, fixture, host } = await smallStore(desk);
        await guest.stop();
        const folder = host.outerPath('disk2', 'copyset', 'segments');
        for (const name of Object.keys(await readFolder(folder))) await rm(`${folder}/${name}`);
        await guest.start();
        await guest.change('volume heal');
        await checkCopies(guest, fixture);
      }),
    },
    follow: {
      'a slow repair': onlyInDrills(async (desk) => {
        const guest = await startGuest(desk, { disks: 3, options: { 'repair-rate': '1MiB' } });
        const fixture = await newFixture(guest, manyFiles(spreadCount, 140_000));
        const { id } = await guest.value<VolumeStatus>(`volume add ${await addDisk(guest.node.host)}`);
        await guest.untilStatus('the repair', ({ jobs }) => jobs.some(({ kind }) => kind === 'repair'));
        await guest.change('follow repair');
        check((await countCopiesOn(guest, id, fixture)) > 0, 'the new volume has its copies');
      }),
    },
    'volume drain': {
      'without enough other disks': onlyInDrills(async (desk) => {
        const { guest, fixture } = await smallStore(desk);
        await guest.refused('volume drain disk1', /domains|volumes|--force/);
        await checkCopies(guest, fixture);
      }),
      'with the only copies': onlyInDrills(
        dangerous(async (desk) => {
          const guest = await startGuest(desk, { disks: 4 });
          const fixture = await newFixture(guest, manyFiles(spreadCount), { copies: 1 });
          await guest.change('volume drain disk1');
          await destroyDisk(guest, 'disk1/copyset');
          await checkCopies(guest, fixture);
        }),
      ),
    },
    'volume forget': {
      'with the last copies': onlyInDrills(async (desk) => {
        const guest = await startGuest(desk, { disks: 4 });
        const fixture = await newFixture(guest, manyFiles(spreadCount), { copies: 1 });
        const [{ host }, saved] = [guest.node, desk.newPath()];
        const { id, path } = required(await volumeAt(guest, host.path('disk1', 'copyset')), 'a volume');
        await host.saveDisks(saved);
        await destroyDisk(guest, path);
        await untilOffline(guest, id);
        await guest.attempt(`volume retire ${id} --force`);
        await guest.refused(`volume forget ${id}`, /cop(y|ies)/);
        await guest.refused(`volume replace ${id} ${await addDisk(host)}`, /cop(y|ies)/);
        await guest.stop();
        await host.restoreDisks(saved, ['disk1']);
        await guest.start();
        await guest.run(`volume add ${path}`);
        await checkFixture(guest, fixture);
      }),
    },
    status: {
      'while a broken disk is retired': slowRepair('volume retire'),
      'while a broken disk is replaced': slowRepair('volume replace'),
      'before and after the loss of a disk': onlyInDrills(async (desk) => {
        const { guest } = await smallStore(desk);
        const { safety, volumes } = await guest.value<StoreStatus>('status --details');
        checkEqual([isWhole(safety), volumes.length], [true, 3], 'the safety and the volumes');
        const { id, path } = pick(desk.random, volumes);
        await destroyDisk(guest, path);
        await untilOffline(guest, id);
        await guest.refused('status', /"volume\.(offline|lost)"/);
      }),
    },
    doctor: {
      'a report without secrets': async (desk) => {
        const [file, { bucket }] = [desk.newPath(), await newFixture(desk)];
        await desk.run(`doctor --report ${file}`);
        const report = await readFile(file, 'utf8');
        check(report.includes((await desk.status()).version), 'the report has the version');
        for (const secret of [rootKey.secretAccessKey, bucket, 'alice'])
          check(!report.includes(secret), `the report hides ${secret}`);
      },
    },
  },
};
