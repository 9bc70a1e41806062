/** The commands that copy, move and delete objects. */

import { readFile, writeFile } from 'node:fs/promises';
import { pick } from '../../../../src/base/random.ts';
import { rootKey } from '../../deployment/deployment.ts';
import { dangerous, onlyInDrills, type Topic } from '../case.ts';
import { check, checkEqual, type Desk } from '../desk.ts';
import {
  below,
  checkFixture,
  checkFolder,
  type Files,
  type Fixture,
  listVersions,
  newFiles,
  newFixture,
  newFolder,
  putFiles,
  someFiles,
  without,
} from '../fixtures.ts';
import { startGuest } from '../guests.ts';
import { checkRepository } from './models.ts';

/** Returns the flags with which `import` or `export` reaches another store. */
async function flagsFor(other: Desk, side: 'from' | 'to'): Promise<string> {
  const file = other.newPath();
  await writeFile(
    file,
    `aws_access_key_id = ${rootKey.accessKeyId}\naws_secret_access_key = ${rootKey.secretAccessKey}\n`,
  );
  return `--${side}-endpoint http://${other.node.host.address}:9000 --${side}-credentials ${file}`;
}

/** Returns a bucket in which every object has an older version. */
async function versionedFixture(desk: Desk): Promise<Fixture & { readonly older: Files }> {
  const { bucket, files: older } = await newFixture(desk);
  await desk.run(`bucket versioning ${bucket} on`);
  return { bucket, older, files: await putFiles(desk, bucket, someFiles()) };
}

export const transfers: Topic = {
  drillsOn: ['server'],
  commands: {
    cp: {
      upload: dangerous(async (desk) => {
        const { bucket } = await newFixture(desk);
        const files = { ...someFiles(), empty: Buffer.alloc(0) };
        await desk.change(`cp -r ${await newFolder(desk, files)} s3://${bucket}/`);
        await checkFixture(desk, { bucket, files });
      }),
      download: dangerous(async (desk) => {
        const { bucket, files } = await newFixture(desk);
        const folder = await newFolder(desk, newFiles(['1']));
        await desk.change(`cp -r s3://${bucket}/a ${folder}`);
        await checkFolder(folder, below(files, 'a/', ''));
      }),
      'into a hub': dangerous(async (desk) => {
        const source = await newFixture(desk, newFiles(['step/first', 'step/second'], 2_000));
        const { bucket } = await newFixture(desk, {});
        await desk.change(`cp -r s3://${source.bucket}/step hf://team/model --bucket ${bucket}`);
        await checkRepository(desk, { bucket, files: below(source.files, 'step/', '') });
        await checkFixture(desk, source);
      }),
      'in parts': async (desk) => {
        const { bucket } = await newFixture(desk, {});
        const files = newFiles(['large'], 5.5 * 2 ** 20);
        await desk.change(`cp ${await newFolder(desk, files)}/large s3://${bucket}/first --part-bytes 5MiB`);
        await desk.run(`cp s3://${bucket}/first s3://${bucket}/large --part-bytes 5MiB`);
        const folder = await newFolder(desk);
        await desk.run(`cp s3://${bucket}/large ${folder}/ --part-bytes 5MiB`);
        await checkFolder(folder, files);
      },
    },
    sync: {
      'to a bucket': dangerous(async (desk) => {
        const { bucket, files } = await newFixture(desk);
        const local = newFiles(['1', '5']);
        const line = `sync ${await newFolder(desk, local)} s3://${bucket}/a --delete`;
        await desk.run(`${line} --dry-run`);
        await checkFixture(desk, { bucket, files });
        await desk.change(line);
        await checkFixture(desk, { bucket, files: { ...without(files, 'a/'), ...below(local, '', 'a/') } });
      }),
      'to a folder': async (desk) => {
        const { bucket, files } = await newFixture(desk);
        const local = newFiles(['a/1', 'extra', 'excluded']);
        const folder = await newFolder(desk, local);
        await desk.run(`sync s3://${bucket} ${folder}`);
        await checkFolder(folder, { ...local, ...files });
        await desk.change(`sync s3://${bucket} ${folder} --delete --exclude excluded`);
        await checkFolder(folder, { ...without(local, 'extra'), ...files });
      },
      'from a missing source': async (desk) => {
        const fixture = await newFixture(desk);
        await desk.refused(`sync ${desk.newPath()} s3://${fixture.bucket} --delete`, /no such|not exist/i);
        await desk.refused(`sync s3://${fixture.bucket}/typo s3://${fixture.bucket}/a --delete`, /typo/);
        await checkFixture(desk, fixture);
      },
    },
    mv: {
      'between prefixes': dangerous(async (desk) => {
        const { bucket, files } = await newFixture(desk, { ...someFiles(), ...newFiles(['b/1']) });
        await desk.change(`mv -r s3://${bucket}/a s3://${bucket}/b`);
        await checkFixture(desk, { bucket, files: { ...without(files, 'a/'), ...below(files, 'a/', 'b/') } });
      }),
      'to a folder': dangerous(async (desk) => {
        const { bucket, files } = await newFixture(desk);
        const folder = await newFolder(desk);
        await desk.change(`mv -r s3://${bucket}/a ${folder}`);
        await checkFolder(folder, below(files, 'a/', ''));
        await checkFixture(desk, { bucket, files: without(files, 'a/') });
      }),
      'onto itself, or into a full bucket': async (desk) => {
        const [fixture, full] = [await newFixture(desk), await newFixture(desk, {})];
        const folder = await newFolder(desk, fixture.files);
        await desk.run(`bucket quota ${full.bucket} 1KiB`);
        await desk.refused(`mv s3://${fixture.bucket}/a/1 s3://${fixture.bucket}/a/1`, /same|itself/);
        for (const source of [`s3://${fixture.bucket}`, folder])
          await desk.refused(`mv -r ${source} s3://${full.bucket}`, /quota/i);
        await checkFixture(desk, fixture);
        await checkFolder(folder, fixture.files);
        await desk.run(`bucket quota ${full.bucket} none`);
      },
    },
    rm: {
      'an object': async (desk) => {
        const { bucket, files } = await newFixture(desk, newFiles(['a', 'ab']));
        await desk.change(`rm s3://${bucket}/a ${pick(desk.random, ['', '--versions'])}`);
        await checkFixture(desk, { bucket, files: below(files, 'ab') });
      },
      'a prefix': dangerous(async (desk) => {
        const { bucket, files } = await newFixture(desk);
        await desk.refused(`rm -r s3://${bucket}/a`, /"wouldDelete":3/);
        await checkFixture(desk, { bucket, files });
        await desk.change(`rm -r s3://${bucket}/a --yes`);
        await checkFixture(desk, { bucket, files: without(files, 'a/') });
      }),
      'old versions': dangerous(async (desk) => {
        const { bucket, files } = await versionedFixture(desk);
        await desk.request('DELETE', `${bucket}/a/1`);
        await desk.change(`rm -r s3://${bucket} --old-versions --yes`);
        await checkFixture(desk, { bucket, files: without(files, 'a/1') });
        checkEqual((await listVersions(desk, bucket)).length, 3, 'the number of versions');
      }),
      'one version': onlyInDrills(async (desk) => {
        const { bucket, files, older } = await versionedFixture(desk);
        const [newest] = await listVersions(desk, bucket);
        await desk.change(`rm s3://${bucket}/a/1 --version-id ${newest?.versionId}`);
        await checkFixture(desk, { bucket, files: { ...files, ...below(older, 'a/1') } });
      }),
      'a locked version': onlyInDrills(async (desk) => {
        const files = await putFiles(desk, 'runs', newFiles(['operator/locked']));
        await desk.refused('rm -r s3://runs/operator --versions --yes', /lock|retention/i);
        checkEqual(
          (await desk.request('GET', 'runs/operator/locked')).body,
          files['operator/locked'],
          'the locked object',
        );
      }),
    },
    import: {
      'a bucket, and then its changes': dangerous(async (desk) => {
        const other = await startGuest(desk);
        const source = await newFixture(other);
        const { bucket, files: own } = await newFixture(desk, newFiles(['own']));
        const line = `import s3://${source.bucket} s3://${bucket} ${await flagsFor(other, 'from')} --delete`;
        await desk.change(line);
        await checkFixture(desk, { bucket, files: { ...own, ...source.files } });
        const changed = await putFiles(other, source.bucket, newFiles(['a/1']));
        await other.request('DELETE', `${source.bucket}/a/2`);
        await desk.run(line);
        await checkFixture(desk, { bucket, files: { ...own, ...without(source.files, 'a/2'), ...changed } });
      }),
    },
    export: {
      'to another store': async (desk) => {
        const [fixture, other] = [await newFixture(desk), await startGuest(desk)];
        await desk.change(`export s3://${fixture.bucket} s3://${fixture.bucket} ${await flagsFor(other, 'to')}`);
        await checkFixture(other, fixture);
      },
    },
    bench: {
      'beside other objects': async (desk) => {
        const fixture = await newFixture(desk);
        const { out } = await desk.run(
          `bench s3://${fixture.bucket}/a --checkpoint-bytes 1MiB --samples 3 --sample-bytes 1KiB --force`,
        );
        check(out.includes(String(2 ** 20)), 'the report has the size of the checkpoint');
        await checkFixture(desk, fixture);
      },
    },
    'cache set': {
      'a value': async (desk) => {
        const { bucket } = await newFixture(desk, {}, { expireDays: 1 });
        const files = newFiles(['value']);
        await desk.change(`cache set ${bucket}/value ${await newFolder(desk, files)}/value`);
        await checkFixture(desk, { bucket, files });
      },
    },
    'cache get': {
      'a value, and none': async (desk) => {
        const { bucket } = await newFixture(desk, { value: Buffer.from('cached') });
        checkEqual((await desk.run(`cache get ${bucket}/value`)).out, 'cached', 'the value');
        await desk.refused(`cache get ${bucket}/other`, /^$/);
      },
    },
    'cache rm': {
      'a value': async (desk) => {
        const { bucket, files } = await newFixture(desk);
        await desk.change(`cache rm ${bucket}/a/1`);
        await checkFixture(desk, { bucket, files: without(files, 'a/1') });
      },
    },
  },
};

export const locks: Topic = {
  drillsOn: ['server'],
  needsRealProcesses: 'The command starts another program.',
  commands: {
    lock: {
      'two programs at once': async (desk) => {
        const { bucket } = await newFixture(desk, {});
        const log = desk.newPath();
        const line = `lock s3://${bucket}/job -- sh -c 'echo begin >>${log}; sleep 2; echo end >>${log}'`;
        await Promise.all([desk.run(line), desk.run(line)]);
        checkEqual(await readFile(log, 'utf8'), 'begin\nend\nbegin\nend\n', 'the order of the programs');
      },
      'a lock that is held': async (desk) => {
        const { bucket } = await newFixture(desk, {});
        const folder = await newFolder(desk);
        const { body } = await desk.request('POST', `${bucket}/job?copyset-lock=&ttl=60`);
        await desk.refused(`lock s3://${bucket}/job --no-wait -- touch ${folder}/ran`, /held|holds/);
        await checkFolder(folder, {});
        await desk.request('DELETE', `${bucket}/job?copyset-lock=&token=${JSON.parse(body.toString()).token}`);
      },
    },
  },
};
