/** The commands for backups and for encryption. */

import { readFile, rm, writeFile } from 'node:fs/promises';
import type { BackupProgress } from '../../../../src/contracts/admin/backup-service.ts';
import { dangerous, onlyInDrills, type Topic } from '../case.ts';
import { check, checkEqual, type Desk, required, uniqueName } from '../desk.ts';
import {
  below,
  checkFixture,
  type Fixture,
  newBucketName,
  newContent,
  newFiles,
  newFixture,
  newFolder,
  putFiles,
  readFolder,
  someFiles,
  without,
} from '../fixtures.ts';
import { findOnDisk, flipByte, startGuest } from '../guests.ts';

function backupUrlOf({ world, node }: Desk): string {
  return world.deployment.backupUrlOf(node.site);
}

function keyFlag({ world }: Desk): string {
  return `--backup-key-file ${world.deployment.shared('backup.key')}`;
}

async function backUp(desk: Desk): Promise<string> {
  const { result } = await desk.value<BackupProgress>('backup create');
  return required(result?.snapshot, 'a snapshot').id;
}

async function snapshotIds(desk: Desk): Promise<string[]> {
  return (await desk.rows<{ id: string }>('backup ls')).map(({ id }) => id);
}

async function checkRestore(desk: Desk, url: string, { bucket, files }: Fixture, flags = ''): Promise<void> {
  const into = newBucketName(desk);
  await desk.run(`backup restore ${url} s3://${bucket} --into ${into} ${flags}`);
  await checkFixture(desk, { bucket: into, files });
}

/** Returns a store without a schedule, whose retention keeps only the last backup. */
function startBackedUp(desk: Desk, url: string): Promise<Desk> {
  const options = {
    'backup-url': url,
    'backup-key-file': desk.world.deployment.shared('backup.key'),
    'backup-schedule': 'off',
    'drill-schedule': 'off',
    'backup-keep-all': '0ms',
    'backup-keep-daily': 1,
    'backup-keep-weekly': 0,
  };
  return startGuest(desk, { options });
}

/** The newer snapshot needs a small part of the data that the older one has added. */
async function twoSnapshots(desk: Desk) {
  const url = await newFolder(desk);
  const guest = await startBackedUp(desk, url);
  const { bucket, files } = await newFixture(guest);
  const older = await backUp(guest);
  const changed = await putFiles(guest, bucket, below(someFiles(), 'a/'));
  return { guest, url, older, newer: await backUp(guest), fixture: { bucket, files: { ...files, ...changed } } };
}

/** Another store reads the backups, so that neither a cache nor the original's blocks can hide a loss. */
async function checkRestoreElsewhere(desk: Desk, url: string, fixture: Fixture, flags = ''): Promise<void> {
  await checkRestore(await startGuest(desk), url, fixture, `${keyFlag(desk)} ${flags}`);
}

function keyCreation(command: string, use: (desk: Desk, file: string) => Promise<unknown>) {
  return {
    'a new file, and an existing one': async (desk: Desk) => {
      const file = desk.newPath();
      await desk.run(`${command} ${file}`);
      const key = await readFile(file);
      await desk.refused(`${command} ${file}`, /exists/);
      checkEqual(await readFile(file), key, 'the key');
      await use(desk, file);
    },
  };
}

async function encryptedFixture(desk: Desk): Promise<Fixture> {
  const { bucket } = await newFixture(desk, {});
  const rule =
    '<ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>';
  await desk.configure(
    bucket,
    'encryption',
    `<ServerSideEncryptionConfiguration><Rule>${rule}</Rule></ServerSideEncryptionConfiguration>`,
  );
  return { bucket, files: await putFiles(desk, bucket, someFiles()) };
}

async function currentKey(desk: Desk): Promise<string | undefined> {
  const { masterKeys } = await desk.value<{ masterKeys: { id: string; state: string }[] }>('encryption ls');
  return masterKeys.find(({ state }) => state === 'current')?.id;
}

/** An interrupted command can leave its temporary file behind. The next one must then say what to do. */
async function changeKeyFile(desk: Desk, line: string): Promise<void> {
  await desk.change(line);
  const leftover = desk.world.deployment.shared('master.key.new');
  if ((await readFile(leftover).catch(() => undefined)) === undefined) return;
  await desk.refused(line, /delete \S+master\.key\.new/);
  await rm(leftover);
  await desk.run(line);
}

async function untilKeyIsUsed(desk: Desk): Promise<string | undefined> {
  const key = await currentKey(desk);
  await desk.untilStatus('the current master key', ({ encryption }) => encryption?.currentKey === key);
  return key;
}

export const backups: Topic = {
  drillsOn: ['server'],
  commands: {
    'backup create-key': keyCreation('backup create-key', async (desk, file) => {
      const [guest, url] = [await startGuest(desk), await newFolder(desk)];
      const fixture = await newFixture(guest);
      await guest.run(`backup create ${url} --backup-key-file ${file}`);
      await desk.refused(`backup verify ${url}`, /key/);
      await checkRestore(desk, url, fixture, `--backup-key-file ${file}`);
    }),
    'backup create': {
      now: dangerous(async (desk) => {
        const fixture = await newFixture(desk);
        await desk.change('backup create');
        await checkRestoreElsewhere(desk, backupUrlOf(desk), fixture);
      }),
      'into the backups of another store': onlyInDrills(async (desk) => {
        const { guest, url, fixture, newer } = await twoSnapshots(desk);
        const second = await startBackedUp(desk, url);
        const theirs = await snapshotIds(guest);
        await second.change('backup create');
        await second.run('backup prune');
        checkEqual((await snapshotIds(second)).slice(0, 2), theirs, "the other store's snapshots");
        await second.untilStatus('the other series', ({ issues }) =>
          issues.some(({ code }) => code === 'backup.other_series'),
        );
        await second.refused(`backup verify ${url} ${keyFlag(desk)}`, /--series/);
        await checkRestore(guest, url, fixture);
        await checkRestore(second, url, fixture, `--at ${newer}`);
      }),
    },
    'backup ls': {
      'a new snapshot': async (desk) => {
        const id = await backUp(desk);
        check((await snapshotIds(desk)).includes(id), 'the list has the new snapshot');
      },
      'the objects of a snapshot': async (desk) => {
        const { bucket, files } = await newFixture(desk);
        const line = `backup ls ${backupUrlOf(desk)} s3://${bucket}/a/ --at ${await backUp(desk)}`;
        const listed = (await desk.rows<{ key: string }>(line)).map(({ key }) => key);
        checkEqual(listed, Object.keys(below(files, 'a/')).sort(), 'the listed keys');
      },
    },
    'backup restore': {
      'a prefix': dangerous(async (desk) => {
        const { bucket, files } = await newFixture(desk);
        const line = `backup restore ${backupUrlOf(desk)} s3://${bucket}/a/ --at ${await backUp(desk)}`;
        const later = await putFiles(desk, bucket, newFiles(['a/1', 'a/later']));
        for (const key of ['a/2', 'ab/4']) await desk.request('DELETE', `${bucket}/${key}`);
        await desk.refused(line, /--into/);
        const into = newBucketName(desk);
        // An interrupted command may have finished the restore, and its repetition is then refused.
        await desk.change(`${line} --into ${into}`).catch(() => desk.refused(`${line} --into ${into}`, /only fills/));
        await checkFixture(desk, { bucket: into, files: below(files, 'a/') });
        checkEqual((await desk.request('GET', `${bucket}/a/1`)).body, later['a/1'], 'the newer object');
        await desk.run(`sync s3://${into}/a/ s3://${bucket}/a/`);
        await checkFixture(desk, { bucket, files: { ...later, ...below(files, 'a/') } });
      }),
      'over the running store': async (desk) => {
        const { bucket, files } = await newFixture(desk);
        await backUp(desk);
        await desk.request('DELETE', `${bucket}/a/1`);
        await desk.refused(`backup restore ${backupUrlOf(desk)}`, /store/);
        await checkFixture(desk, { bucket, files: without(files, 'a/1') });
      },
    },
    'backup verify': {
      intact: async (desk) => {
        await backUp(desk);
        const before = (await desk.status()).backups?.drill.lastGoodMs;
        await desk.change('backup verify');
        await desk.untilStatus('a new drill', ({ backups }) => backups?.drill.lastGoodMs !== before);
      },
      damaged: onlyInDrills(async (desk) => {
        const { guest, url, fixture } = await twoSnapshots(desk);
        for (const [name, { length }] of Object.entries(await readFolder(`${url}/packs`)))
          await flipByte(`${url}/packs/${name}`, length >> 1);
        await guest.refused('backup verify', /damaged/);
        check(
          (await guest.status()).issues.some(({ code }) => code === 'backup.drill_failed'),
          '`status` reports the damage',
        );
        await backUp(guest);
        await guest.run('backup verify');
        await checkRestoreElsewhere(desk, url, fixture);
      }),
    },
    'backup prune': {
      'an old snapshot': onlyInDrills(
        dangerous(async (desk) => {
          const { guest, url, fixture, older, newer } = await twoSnapshots(desk);
          await guest.run('backup prune --dry-run');
          checkEqual(await snapshotIds(guest), [older, newer], 'the snapshots after a dry run');
          await guest.change('backup prune');
          checkEqual(await snapshotIds(guest), [newer], 'the snapshots');
          await checkRestoreElsewhere(desk, url, fixture);
        }),
      ),
      'young snapshots': onlyInDrills(async (desk) => {
        const before = await snapshotIds(desk);
        await desk.change('backup prune');
        checkEqual((await snapshotIds(desk)).slice(0, before.length), before, 'the snapshots');
      }),
    },
    'backup rm': {
      'an older snapshot': dangerous(async (desk) => {
        const fixture = await newFixture(desk);
        const [older, newer] = [await backUp(desk), await backUp(desk)];
        const line = `backup rm ${backupUrlOf(desk)} ${older} ${keyFlag(desk)}`;
        await desk.refused(line, /--force/);
        check((await snapshotIds(desk)).includes(older), 'the snapshot stays without --force');
        await desk.change(`${line} --force`);
        check(!(await snapshotIds(desk)).includes(older), 'the snapshot is gone');
        await checkRestoreElsewhere(desk, backupUrlOf(desk), fixture, `--at ${newer}`);
      }),
      'the whole series': onlyInDrills(async (desk) => {
        const { guest, url, fixture } = await twoSnapshots(desk);
        const { series } = await guest.value<{ series: string }>('backup ls');
        await guest.change(`backup rm ${url} --series ${series} ${keyFlag(desk)} --force`);
        checkEqual(await snapshotIds(guest), [], 'the snapshots');
        await guest.refused('backup verify', /has disappeared/);
        await backUp(guest);
        await guest.run('backup prune');
        await checkRestoreElsewhere(desk, url, fixture);
      }),
    },
    'encryption create-master-key': keyCreation('encryption create-master-key', async (desk, file) => {
      const guest = await startGuest(desk, { options: { 'master-key-file': file } });
      const fixture = await encryptedFixture(guest);
      await checkFixture(guest, fixture);
      for (const content of Object.values(fixture.files))
        checkEqual(await findOnDisk(guest.node.host, 'disk1', content), undefined, 'plaintext on the disk');
    }),
    'encryption ls': { 'the current key': async (desk) => check(await untilKeyIsUsed(desk), 'a key is current') },
    'encryption create-key': {
      'a named key': async (desk) => {
        const [{ bucket }, name, body] = [await newFixture(desk, {}), uniqueName(), newContent()];
        const headers = [
          ['x-amz-server-side-encryption', 'aws:kms'],
          ['x-amz-server-side-encryption-aws-kms-key-id', name],
        ] as const;
        checkEqual(
          (await desk.ask('PUT', `${bucket}/a`, { body, headers })).status,
          400,
          'a write with an unknown key',
        );
        await desk.change(`encryption create-key ${name}`);
        await desk.until('the new key', () => desk.request('PUT', `${bucket}/a`, { body, headers }));
        await checkFixture(desk, { bucket, files: { a: body } });
      },
    },
    'encryption rotate': {
      'in two steps': dangerous(async (desk) => {
        const [fixture, old] = [await encryptedFixture(desk), await currentKey(desk)];
        await changeKeyFile(desk, 'encryption rotate --prepare');
        checkEqual(await currentKey(desk), old, 'the current key after the preparation');
        await changeKeyFile(desk, 'encryption rotate');
        check((await untilKeyIsUsed(desk)) !== old, 'the server has a new key');
        await checkFixture(desk, fixture);
      }),
    },
    'encryption rewrap': {
      'and the end of the old key': onlyInDrills(
        dangerous(async (desk) => {
          const file = desk.newPath();
          await desk.run(`encryption create-master-key ${file}`);
          const guest = await startGuest(desk, { options: { 'master-key-file': file } });
          const { bucket, files: older } = await encryptedFixture(guest);
          await guest.run(`bucket versioning ${bucket} on`);
          const files = await putFiles(guest, bucket, someFiles());
          await guest.run('encryption rotate');
          const key = await untilKeyIsUsed(guest);
          await guest.change('encryption rewrap');
          checkEqual((await guest.status()).encryption?.neededKeys, [key], 'the needed keys');
          await guest.stop();
          await writeFile(file, (await readFile(file, 'utf8')).replace(/^old .*\n/gm, ''));
          await guest.start();
          await checkFixture(guest, { bucket, files });
          checkEqual((await guest.request('GET', `${bucket}/a/1?versionId=null`)).body, older['a/1'], 'an old version');
        }),
      ),
      'under traffic': async (desk) => {
        const [fixture, old] = [await encryptedFixture(desk), await currentKey(desk)];
        await desk.run('encryption rotate');
        await untilKeyIsUsed(desk);
        await desk.change('encryption rewrap');
        await desk.untilStatus('the end of the old key', ({ encryption }) =>
          encryption?.neededKeys.every((key) => key !== old),
        );
        await checkFixture(desk, fixture);
      },
    },
  },
};
