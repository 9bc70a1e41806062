/** The commands for checkpoints and for the Hub. */

import { writeFile } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import type { ListedCheckpoint, RunInfo } from '../../../../src/contracts/checkpoints/contract.ts';
import { makeToken } from '../../../../src/contracts/hub/tokens.ts';
import { rootKey } from '../../deployment/deployment.ts';
import { dangerous, onlyInDrills, type Topic } from '../case.ts';
import { check, checkEqual, type Desk } from '../desk.ts';
import { checkFixture, type Files, type Fixture, newFiles, newFixture, putFiles, without } from '../fixtures.ts';
import { startGuest } from '../guests.ts';

function checkpointFiles(...steps: number[]): Files {
  return newFiles(
    steps.flatMap((step) => [`run/step-${step}/shard`, `run/step-${step}/done`]),
    2_000,
  );
}

function ruleLine(bucket: string, flags: string): string {
  return `checkpoint rule s3://${bucket}/run/ --grace 0ms ${flags}`;
}

function commitLine(bucket: string, step: number): string {
  return `checkpoint commit s3://${bucket}/run/step-${step}/ --step ${step}`;
}

/** Returns a run with the committed steps 7 to 11 and an unfinished step 12, under a rule that deletes nothing. */
async function newRun(desk: Desk): Promise<Fixture> {
  const fixture = await newFixture(desk, without(checkpointFiles(7, 8, 9, 10, 11, 12), 'run/step-12/done'));
  for (const step of [7, 8, 9, 10, 11]) await desk.run(commitLine(fixture.bucket, step));
  await desk.run(ruleLine(fixture.bucket, '--yes'));
  return fixture;
}

/** Checks that the bucket has exactly these files, besides the commits. */
function checkRun(desk: Desk, fixture: Fixture): Promise<void> {
  return checkFixture(desk, fixture, 'run/step-');
}

/** Waits until exactly these steps are gone. */
async function untilDeleted(desk: Desk, { bucket, files }: Fixture, steps: readonly number[]): Promise<void> {
  const left = steps.reduce((rest, step) => without(rest, `run/step-${step}/`), files);
  await desk.until('the work of the rule', () => checkRun(desk, { bucket, files: left }));
}

/** Returns the steps that `checkpoint ls` lists, and its line for the run. */
async function listRun(desk: Desk, bucket: string) {
  const rows = await desk.rows<Partial<ListedCheckpoint & RunInfo>>(`checkpoint ls s3://${bucket}/run/`);
  return { steps: rows.flatMap(({ step }) => step ?? []).sort((left, right) => left - right), run: rows.at(-1) };
}

async function checkLatest(desk: Desk, bucket: string, step: number): Promise<void> {
  const { out } = await desk.run(`checkpoint latest s3://${bucket}/run`);
  checkEqual(out, `s3://${bucket}/run/step-${step}/\n`, 'the latest checkpoint');
}

function rootToken(bucket: string): string {
  return makeToken({ accessKeyId: rootKey.accessKeyId }, rootKey.secretAccessKey, bucket);
}

function postToHub(desk: Desk, bucket: string, path: string, lines: readonly object[]) {
  const body = Buffer.from(lines.map((line) => JSON.stringify(line)).join('\n'));
  return desk.request('POST', `_hf/${bucket}/api/${path}`, { token: rootToken(bucket), body });
}

/** Creates `team/NAME` with a commit for each of two files. Returns the files and the ids of the commits. */
async function newRepository(desk: Desk, bucket: string, name = 'model') {
  await postToHub(desk, bucket, 'repos/create', [{ organization: 'team', name }]);
  const files = newFiles(['first', 'second'], 2_000);
  const commits: string[] = [];
  for (const [path, content] of Object.entries(files)) {
    const { body } = await postToHub(desk, bucket, `models/team/${name}/commit/main`, [
      { key: 'header', value: { summary: path } },
      { key: 'file', value: { path, encoding: 'base64', content: content.toString('base64') } },
    ]);
    commits.push(JSON.parse(body.toString()).commitOid);
  }
  return { bucket, files, commits };
}

async function newHub(desk: Desk) {
  return await newRepository(desk, (await newFixture(desk, {})).bucket);
}

function readAtHub(desk: Desk, bucket: string, path: string, token = rootToken(bucket)) {
  return desk.ask('GET', `_hf/${bucket}/team/${path}`, { token });
}

export async function checkRepository(desk: Desk, { bucket, files }: Fixture, name = 'model'): Promise<void> {
  for (const [path, content] of Object.entries(files))
    check(
      (await readAtHub(desk, bucket, `${name}/resolve/main/${path}`)).body.equals(content),
      `team/${name} has the file ${path}`,
    );
}

/** Starts a guest with the repository `team/model`, and another one whose bucket `hub` mirrors it. */
async function startMirror(desk: Desk) {
  const upstream = await startGuest(desk);
  const { bucket, files, commits } = await newHub(upstream);
  const tokenFile = desk.newPath();
  await writeFile(tokenFile, rootToken(bucket));
  const url = `http://${upstream.node.host.address}:9000/_hf/${bucket}`;
  const mirror = await startGuest(desk, {
    options: { 'hub-upstream': url, 'hub-token-file': tokenFile, 'hub-token-namespaces': 'team' },
  });
  await mirror.run('mb s3://hub');
  return { upstream, mirror, files, commits };
}

export const models: Topic = {
  drillsOn: ['server'],
  commands: {
    'checkpoint rule': {
      'a preview, and the rule': dangerous(async (desk) => {
        const run = await newRun(desk);
        await desk.run(ruleLine(run.bucket, '--keep 2'));
        checkEqual(
          (await desk.value<{ keep?: number }>(`checkpoint rule s3://${run.bucket}`)).keep,
          undefined,
          'the rule after a preview',
        );
        await desk.change(ruleLine(run.bucket, '--keep 2 --every 4 --yes'));
        await desk.refused(ruleLine(run.bucket, '--keep 2 --yes'), /--force/);
        await untilDeleted(desk, run, [7, 9]);
      }),
      off: async (desk) => {
        const run = await newRun(desk);
        await desk.change(`checkpoint rule s3://${run.bucket}/run/ --off`);
        checkEqual(await desk.rows(`checkpoint rule s3://${run.bucket}`), [], 'the rules');
        await checkLatest(desk, run.bucket, 11);
        await checkRun(desk, run);
      },
    },
    'checkpoint ls': {
      'a run': async (desk) => {
        const { steps, run } = await listRun(desk, (await newRun(desk)).bucket);
        checkEqual(steps, [7, 8, 9, 10, 11], 'the steps');
        checkEqual(run?.uncommitted?.bytes, 2_000, 'the size of the uncommitted files');
      },
    },
    'checkpoint latest': { 'during a save': async (desk) => await checkLatest(desk, (await newRun(desk)).bucket, 11) },
    'checkpoint keep': {
      'an old step': async (desk) => {
        const run = await newRun(desk);
        await desk.change(`checkpoint keep s3://${run.bucket}/run/step-8/`);
        await desk.run(ruleLine(run.bucket, '--keep 2 --yes'));
        await untilDeleted(desk, run, [7, 9]);
      },
    },
    'checkpoint commit': {
      'the next step': dangerous(async (desk) => {
        const { bucket } = await newRun(desk);
        const line = `${commitLine(bucket, 12)} --last-file done`;
        await desk.refused(line, /done/);
        await checkLatest(desk, bucket, 11);
        await putFiles(desk, bucket, newFiles(['run/step-12/done'], 2_000));
        await desk.change(line);
        await checkLatest(desk, bucket, 12);
      }),
      'a rollback': dangerous(async (desk) => {
        const run = await newRun(desk);
        await desk.refused(commitLine(run.bucket, 8), /rollback/);
        await checkLatest(desk, run.bucket, 11);
        await desk.change(`${commitLine(run.bucket, 8)} --rollback --force`);
        await checkLatest(desk, run.bucket, 8);
        await checkRun(desk, run);
      }),
      'an existing run': dangerous(async (desk) => {
        const run = await newFixture(desk, without(checkpointFiles(9, 10, 11), 'run/step-11/done'));
        await desk.refused(`checkpoint latest s3://${run.bucket}/run/`, /commit/);
        await desk.change(`checkpoint commit s3://${run.bucket}/run/ --each step-{step}/ --last-file done`);
        checkEqual((await listRun(desk, run.bucket)).steps, [9, 10], 'the steps');
        await checkLatest(desk, run.bucket, 10);
        await checkRun(desk, run);
      }),
    },
    'hub token': {
      'for one bucket, until it expires': async (desk) => {
        const [{ bucket, files }, other] = [await newHub(desk), await newHub(desk)];
        const token = (await desk.run(`hub token ${bucket}`)).out.trim();
        const path = 'model/resolve/main/first';
        checkEqual((await readAtHub(desk, bucket, path, token)).body, files.first, 'the file');
        check(
          !isDeepStrictEqual((await readAtHub(desk, other.bucket, path, token)).body, other.files.first),
          'the token opens no other bucket',
        );
        const brief = (await desk.run(`hub token ${bucket} --expires 1s`)).out.trim();
        await desk.until(
          'the end of the token',
          async () => (await readAtHub(desk, bucket, path, brief)).status === 401,
        );
      },
    },
    'hub ls': {
      'a repository': async (desk) => {
        const { bucket, files } = await newHub(desk);
        const { entries } = await desk.value<{ entries: { path: string }[] }>(`hub ls team/model --bucket ${bucket}`);
        checkEqual(
          entries.map(({ path }) => path).filter((path) => path !== '.gitattributes'),
          Object.keys(files),
          'the files',
        );
      },
    },
    'hub path': {
      'a revision': async (desk) => {
        const { bucket, files } = await newHub(desk);
        const prefix = (await desk.run(`hub path team/model --bucket ${bucket}`)).out.trim().replace('s3://', '');
        checkEqual((await desk.ask('GET', `${prefix}second`)).body, files.second, 'the file at that path');
      },
    },
    'hub import': {
      'with its history': onlyInDrills(async (desk) => {
        const { upstream, mirror, files, commits } = await startMirror(desk);
        await mirror.change('hub import team/model');
        await upstream.stop();
        await checkRepository(mirror, { bucket: 'hub', files });
        const pinned = await readAtHub(mirror, 'hub', `model/resolve/${commits[0]}/first`);
        checkEqual(pinned.body, files.first, 'the file of an old commit');
        const later = newFiles(['later'], 2_000);
        await putFiles(mirror, 'hub', later);
        await mirror.run('cp s3://hub/later hf://team/model');
        await checkRepository(mirror, { bucket: 'hub', files: { ...files, ...later } });
      }),
    },
    'hub pull': {
      'into a mirror': onlyInDrills(async (desk) => {
        const { upstream, mirror, files } = await startMirror(desk);
        await mirror.change('hub pull team/model');
        await upstream.stop();
        await checkRepository(mirror, { bucket: 'hub', files });
      }),
    },
    'hub prune': {
      'old commits': dangerous(async (desk) => {
        const hub = await newHub(desk);
        const line = `hub prune team/model --keep 1 --bucket ${hub.bucket}`;
        const readOld = async () => (await readAtHub(desk, hub.bucket, `model/resolve/${hub.commits[0]}/first`)).status;
        await desk.refused(line, /wouldDelete/);
        checkEqual(await readOld(), 200, 'the old commit after a preview');
        await desk.change(`${line} --yes`);
        checkEqual(await readOld(), 404, 'the old commit');
        await checkRepository(desk, hub);
      }),
      'a commit with a tag': async (desk) => {
        const { bucket, files, commits } = await newHub(desk);
        await postToHub(desk, bucket, `models/team/model/tag/${commits[0]}`, [{ tag: 'v1' }]);
        await desk.change(`hub prune team/model --keep 0 --bucket ${bucket} --yes`);
        checkEqual((await readAtHub(desk, bucket, 'model/resolve/v1/first')).body, files.first, 'the tagged file');
        await checkRepository(desk, { bucket, files });
      },
    },
    'hub rm': {
      'one of two repositories': dangerous(async (desk) => {
        const hub = await newHub(desk);
        const other = await newRepository(desk, hub.bucket, 'model2');
        await desk.refused(`hub rm team/model --bucket ${hub.bucket}`, /wouldDelete/);
        await checkRepository(desk, hub);
        await desk.change(`hub rm team/model --bucket ${hub.bucket} --yes`);
        checkEqual((await readAtHub(desk, hub.bucket, 'model/resolve/main/first')).status, 404, 'the deleted file');
        await checkRepository(desk, other, 'model2');
      }),
    },
    'hub namespaces': {
      'only local ones': async (desk) => {
        const { bucket } = await newFixture(desk, {});
        await desk.change(`hub namespaces --bucket ${bucket} --local team --new-namespaces refuse`);
        await checkRepository(desk, await newRepository(desk, bucket));
        const request = { token: rootToken(bucket), body: Buffer.from('{"organization":"other","name":"model"}') };
        checkEqual((await desk.ask('POST', `_hf/${bucket}/api/repos/create`, request)).status, 403, 'a new namespace');
        await desk.refused(`hub namespaces --bucket ${bucket} --upstream team`, /--force/);
      },
    },
  },
};
