/** The commands for targets and edges. */

import { rm } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { EdgeStatus } from '../../../../src/contracts/admin/edge-service.ts';
import type { TargetStatus } from '../../../../src/contracts/admin/target-service.ts';
import { systemDisk } from '../../backends/backend.ts';
import type { Key } from '../../clients/endpoints.ts';
import { Node } from '../../deployment/node.ts';
import { now } from '../../timeline.ts';
import { dangerous, onlyInDrills, type Topic } from '../case.ts';
import { check, checkEqual, type Desk, isSince, uniqueName } from '../desk.ts';
import {
  below,
  checkFixture,
  checkFolder,
  type Files,
  type Fixture,
  newFiles,
  newFixture,
  newFolder,
  putFiles,
  readFolder,
  sizeOf,
  someFiles,
  without,
} from '../fixtures.ts';
import { cutOff, newMachine } from '../guests.ts';

async function newTarget(desk: Desk, flags = '', present: Files = {}) {
  const [fixture, folder, name] = [await newFixture(desk), await newFolder(desk, present), uniqueName()];
  desk.runAfterwards(`target rm ${name}`);
  await desk.run(`target add ${name} s3://${fixture.bucket}/a ${folder} ${flags}`);
  await untilHandled(desk, name);
  return { bucket: fixture.bucket, files: below(fixture.files, 'a/'), folder, name };
}

/** Waits until the target claims to have dealt with everything that was written before now. */
async function untilHandled(desk: Desk, name: string): Promise<void> {
  const sinceMs = now();
  await desk.until(`the target ${name}`, async () => {
    const targets = await desk.node.admin.listTargets({}, desk.call);
    return targets.some((each) => each.name === name && isSince(sinceMs, each.handledMs));
  });
}

/** Starts an edge for a new bucket. `serves` uses the edge's own key. */
async function newEdge(desk: Desk) {
  const [fixture, name] = [await newFixture(desk), uniqueName()];
  desk.runAfterwards(`edge rm ${name}`);
  const key = await desk.value<Key & { token: string }>(`edge add ${name} --buckets ${fixture.bucket}`);
  const host = await newMachine(desk);
  const options = ['--dir', host.path(systemDisk, 'data'), '--listen', '0.0.0.0:9000', '--budget', '32MiB'];
  host.servers.set('copyset', { program: 'copyset', args: ['edge', 'serve', ...options, '--token', key.token] });
  host.boot();
  const edge = desk.at(new Node(host, 'edge'));
  const serves = async ({ bucket, files }: Fixture, path = 'a/1') =>
    isDeepStrictEqual((await edge.send('GET', `${bucket}/${path}`, { key })).body, files[path]);
  await desk.until('the edge', () => serves(fixture));
  return { name, fixture, key, edge, serves };
}

export const copies: Topic = {
  drillsOn: ['server'],
  commands: {
    'target add': {
      'with deletes': async (desk) => {
        const foreign = newFiles(['a/foreign']);
        const { bucket, files, folder, name } = await newTarget(desk, '--delete', foreign);
        await checkFolder(folder, { ...foreign, ...files });
        await desk.request('DELETE', `${bucket}/a/1`);
        const changed = await putFiles(desk, bucket, newFiles(['a/2']));
        await untilHandled(desk, name);
        await checkFolder(folder, { ...foreign, ...without(files, 'a/1'), ...changed });
      },
      'without deletes': async (desk) => {
        const { bucket, files, folder, name } = await newTarget(desk);
        await desk.request('DELETE', `${bucket}/a/1`);
        await untilHandled(desk, name);
        await checkFolder(folder, files);
      },
      'over a foreign file': dangerous(async (desk) => {
        const foreign = newFiles(['a/1']);
        const { bucket, files, folder, name } = await newTarget(desk, '', foreign);
        await checkFolder(folder, { ...files, ...foreign });
        await desk.change(`target add ${name} s3://${bucket}/a ${folder} --overwrite`);
        await desk.until('the copies', () => checkFolder(folder, files));
      }),
    },
    'target ls': {
      'an object that is not copied': async (desk) => {
        const { name } = await newTarget(desk, '', newFiles(['a/1']));
        const row = (await desk.rows<TargetStatus>('target ls')).find((each) => each.name === name);
        checkEqual([row?.uncopiedObjects, row?.watermarkMs], [1, undefined], 'the uncopied objects and the watermark');
        checkEqual((await desk.value<{ key: string }>(`target ls ${name}`)).key, 'a/1', 'the uncopied object');
      },
    },
    'target limit': {
      'slow, and off': async (desk) => {
        const { bucket, files, folder, name } = await newTarget(desk);
        await desk.change(`target limit ${name} 1KiB`);
        await untilHandled(desk, name);
        const large = await putFiles(desk, bucket, newFiles(['a/5', 'a/6'], 500_000));
        await sleep(3_000);
        check(sizeOf(await readFolder(folder)) < sizeOf({ ...files, ...large }), 'the limit holds the objects back');
        await desk.change(`target limit ${name} off`);
        await untilHandled(desk, name);
        await checkFolder(folder, { ...files, ...large });
      },
    },
    'target scan': {
      'a missing file': async (desk) => {
        const { files, folder, name } = await newTarget(desk);
        await rm(`${folder}/a/1`);
        await desk.change(`target scan ${name}`);
        await desk.until('the missing file', () => checkFolder(folder, files));
      },
    },
    'target rm': {
      'and later deletes': async (desk) => {
        const { bucket, files, folder, name } = await newTarget(desk, '--delete');
        await desk.change(`target rm ${name}`);
        await desk.request('DELETE', `${bucket}/a/1`);
        await sleep(3_000);
        await checkFolder(folder, files);
      },
    },
    'edge add': {
      'for one bucket': async (desk) => {
        const other = await newFixture(desk);
        const { fixture, key, edge, serves } = await newEdge(desk);
        check(!(await serves(other)), 'the edge serves no other bucket');
        checkEqual((await desk.ask('GET', `${fixture.bucket}/a/1`, { key })).status, 403, "the edge's key at the site");
        await edge.send('DELETE', `${fixture.bucket}/a/1`, { key });
        await checkFixture(desk, fixture);
      },
    },
    'edge ls': {
      'a new edge': async (desk) => {
        const { name, fixture } = await newEdge(desk);
        await desk.until('the report of the edge', async () => {
          const row = (await desk.rows<EdgeStatus>('edge ls')).find((each) => each.name === name);
          checkEqual([row?.state, row?.buckets], ['connected', [fixture.bucket]], 'the edge');
        });
      },
    },
    'edge set': {
      'another bucket': async (desk) => {
        const other = await newFixture(desk);
        const { name, fixture, serves } = await newEdge(desk);
        await desk.change(`edge set ${name} --buckets ${other.bucket}`);
        check(!(await serves(fixture, 'a/2')), 'the edge gets nothing more of its former bucket');
        await desk.until('the new grant', async () => (await serves(other)) && !(await serves(fixture)));
      },
      'a new bucket with an old name': async (desk) => {
        const {
          name,
          fixture: { bucket },
          serves,
        } = await newEdge(desk);
        for (const line of ['rm -r --yes', 'rb', 'mb']) await desk.run(`${line} s3://${bucket}`);
        const successor = { bucket, files: await putFiles(desk, bucket, someFiles()) };
        await desk.refused(`edge set ${name} --buckets ${bucket}`, /--force/);
        await sleep(3_000);
        check(!(await serves(successor)), 'the old grant does not open the new bucket');
        await desk.change(`edge set ${name} --buckets ${bucket} --force`);
        await desk.until('the new grant', () => serves(successor));
      },
    },
    'edge rm': {
      'a running edge': async (desk) => {
        const { name, fixture, serves } = await newEdge(desk);
        await desk.change(`edge rm ${name}`);
        check(!(await serves(fixture, 'a/2')), 'the edge gets nothing more');
        await desk.until('the end of the cache', async () => !(await serves(fixture)));
      },
    },
    warmup: {
      'before the link fails': onlyInDrills(
        dangerous(async (desk) => {
          const { name, fixture, edge, serves } = await newEdge(desk);
          await desk.change(`warmup s3://${fixture.bucket}/a/ --edge ${name}`);
          await cutOff(edge);
          for (const key of Object.keys(below(fixture.files, 'a/')))
            check(await serves(fixture, key), `the edge has ${key}`);
        }),
      ),
    },
  },
};
