/** Kills `hf upload` or the server at chosen stages of an upload. The client has its default settings. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { S3 } from '@aws-sdk/client-s3';
import { expect, onTestFinished, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { hubEndpoint, incomingPrefix, isCommitId, repositoryPrefix } from '../../../src/contracts/hub/layout.ts';
import type { PythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient } from '../../api/s3/stock-clients/support/presence.ts';
import { startDev } from '../../support/dev-process.ts';
import { hfCommand, hubClient, hubEnvironment } from './clients.ts';
import { model } from './read-requests.ts';
import { readOverS3 } from './revisions-over-s3.ts';
import type { Files } from './stored-state.ts';
import { Uploader } from './uploader.ts';

const Bucket = 'bucket';

/** The client would split more than 250 files into several commits. */
async function writeVersion(folder: string): Promise<Files> {
  const files: Files = {};
  for (let at = 0; at < 100; at++) files[`file-${at}`] = randomBytes(at < 3 ? MiB : 8).toString('hex');
  await mkdir(folder, { recursive: true });
  for (const [name, content] of Object.entries(files)) await writeFile(join(folder, name), content);
  return files;
}

async function start(directory: string) {
  const dev = await startDev(directory);
  const { endpoint, accessKeyId, secretAccessKey } = dev.ready;
  const credentials = { accessKeyId, secretAccessKey };
  const s3 = new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true });
  return { dev, s3, hub: new Uploader(hubEndpoint(endpoint, Bucket), credentials) };
}

/** Each stage lists things that the upload adds to the bucket at that stage. */
const stages = {
  transfer: async (s3: S3) => (await s3.listMultipartUploads({ Bucket })).Uploads?.map(({ UploadId }) => UploadId),
  verification: async (s3: S3) =>
    (await s3.listObjectsV2({ Bucket, Prefix: incomingPrefix(model) })).Contents?.map(({ Key }) => Key),
  commit: async (s3: S3) => {
    const { CommonPrefixes } = await s3.listObjectsV2({ Bucket, Prefix: repositoryPrefix(model), Delimiter: '/' });
    return CommonPrefixes?.map(({ Prefix }) => Prefix).filter((prefix = '') => isCommitId(prefix.slice(-41, -1)));
  },
};

async function killUploads(tool: PythonTool, root: string): Promise<void> {
  const [directory, folder] = [join(root, 'data'), join(root, 'model')];
  let server = await start(directory);
  await using _ = { [Symbol.asyncDispose]: async () => void (await server.dev.end('SIGKILL')) };
  await server.s3.createBucket({ Bucket });
  const upload = () => {
    const { endpoint, token } = server.hub;
    const env = hubEnvironment({ endpoint, token, home: join(root, 'home') });
    const child = spawn(hfCommand(tool), ['upload', model.id, folder], { env, stdio: 'ignore' });
    return { child, ended: once(child, 'exit') };
  };
  /** Compares texts, so that a failure does not print megabytes. */
  const shownOf = async (versions: readonly Files[]) => {
    const text = (files: Files = {}) => JSON.stringify(files, Object.keys(files).toSorted());
    const indexOf = (files: Files | undefined) => versions.findIndex((each) => text(each) === text(files));
    const shown = [indexOf((await server.hub.read())?.files), indexOf(await readOverS3(server.s3))];
    expect(shown).not.toContain(-1);
    return shown[1];
  };
  let current = await writeVersion(folder);
  expect(await upload().ended).toEqual([0, null]);
  /** Resolves with false if the commit was faster than the kill. */
  const interrupt = async (victim: string, list: (typeof stages)['commit']) => {
    const next = await writeVersion(folder);
    const known = new Set(await list(server.s3));
    const { child, ended } = upload();
    while (child.exitCode === null && ((await list(server.s3)) ?? []).every((each) => known.has(each))) await sleep(10);
    if (victim === 'server') await server.dev.end('SIGKILL');
    child.kill('SIGKILL');
    await ended;
    if (victim === 'server') server = await start(directory);
    const isOld = (await shownOf([current, next])) === 0;
    // The server may finish a commit whose request it has received completely.
    const isInterrupted = isOld || (victim === 'client' && child.signalCode === 'SIGKILL');
    expect(await upload().ended).toEqual([0, null]);
    expect(await shownOf([current, next])).toBe(1);
    current = next;
    return isInterrupted;
  };
  for (const victim of ['client', 'server']) {
    for (const [stage, list] of Object.entries(stages)) {
      for (let misses = 1; !(await interrupt(victim, list)); misses++)
        expect(misses, `late kills of the ${victim} during the ${stage}`).toBeLessThan(8);
    }
  }
}

const client = await hubClient();

describeClient('hf upload', client, (tool) => {
  test('a kill never shows a mixed revision, and the upload can be repeated', async () => {
    const root = await mkdtemp(join(tmpdir(), 'copyset-hub-kills-'));
    onTestFinished(() => rm(root, { recursive: true, force: true }));
    await killUploads(tool, root);
  });
});
