import { afterAll, beforeAll, expect, test } from 'vitest';
import { runProgram } from '../../../src/cli/program.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { ask, createKey } from './raw-site.ts';

let sites: Record<'a' | 'b', TestSite> & AsyncDisposable;

beforeAll(async () => {
  sites = await startJoinedSites(['a', 'b']);
  for (const bucket of ['runs', 'local']) await ask(sites.a, `PUT /${bucket}`);
  for (const bucket of ['runs', 'local']) await ask(sites.a, `PUT /${bucket}/key`);
  await sites.a.admin.replicateBucket({ bucket: 'runs', sites: ['a', 'b'] });
});
afterAll(() => sites[Symbol.asyncDispose]());

const wait = (site: TestSite, ...args: string[]) => runCommand(['wait', ...args, '--dir', site.directory]);

/** Starts the command, and shows what it has printed so far. */
function startWaiting(site: TestSite, object: string) {
  const run = { text: '', hasEnded: false };
  const print = (text: string) => {
    run.text += text;
  };
  const terminal = { out: print, err: print, outBytes: async () => undefined, environment: {} };
  const code = runProgram(['wait', object, '--dir', site.directory], {
    ...terminal,
    outIsTerminal: false,
    errIsTerminal: false,
  });
  return Object.assign(run, { code: code.finally(() => (run.hasEnded = true)) });
}

test('needs only a key that may read the object, at any site', async () => {
  const key = await createKey(sites.a, 'job', [{ Effect: 'Allow', Action: 's3:GetObject', Resource: '*' }]);
  await expect.poll(async () => (await ask(sites.b, 'HEAD /runs/key', { key })).status).toBe(200);
  for (const { server } of [sites.a, sites.b]) {
    const environment = {
      AWS_ENDPOINT_URL: server.endpoint,
      AWS_ACCESS_KEY_ID: key.accessKeyId,
      AWS_SECRET_ACCESS_KEY: key.secretAccessKey,
    };
    const { code, out } = await runWithText(['wait', 's3://runs/key'], environment);
    expect([code, out]).toEqual([0, 's3://runs/key is durable in a, b\n']);
    expect((await runCommand(['wait', 's3://runs/missing'], environment)).err).toContain('also s3:ListBucket');
  }
});

test('fails at once if waiting cannot help', async () => {
  for (const [args, message] of [
    [['s3://runs/key', '--sites', '3'], 'is in only 2 sites, not in 3'],
    [['s3://runs/missing', '--sites', '3'], 'is in only 2 sites, not in 3'],
    [['s3://local/key'], 'bucket local is not replicated'],
    [['s3://absent/key'], 'bucket absent does not exist'],
    [['s3://runs'], 'names no object'],
  ] as const)
    expect(await wait(sites.a, ...args)).toMatchObject({ code: 2, err: expect.stringContaining(message) });
  expect((await wait(sites.a, 's3://local/key', '--sites', '1')).code).toBe(0);
});

test('waits for the object, for a replica that is down, and through a restart', async () => {
  const { a, b } = sites;
  await b.stop();
  const waiting = startWaiting(a, 's3://runs/step-2');
  await expect.poll(() => waiting.text).toContain('does not exist yet');
  await ask(a, 'PUT /runs/step-2', { body: 'weights' });
  expect((await ask(a, 'GET /runs/step-2')).headers.get('x-amz-replication-status')).toBe('PENDING');
  expect((await wait(a, 's3://runs/step-2', '--sites', '1')).last).toMatchObject({ durableIn: ['a'], siteCount: 2 });
  const late = await wait(a, 's3://runs/step-2', '--timeout', '1s');
  expect(late).toMatchObject({ code: 3, err: expect.stringContaining('is durable in 1 of 2 sites (a)') });
  await a.stop();
  await expect.poll(() => waiting.text).toContain('cannot be checked');
  await a.start();
  expect(waiting.hasEnded).toBe(false);
  await b.start();
  expect(await waiting.code).toBe(0);
  expect((await ask(a, 'GET /runs/step-2')).headers.get('x-amz-replication-status')).toBe('COMPLETED');
  await a.stop();
  expect((await ask(b, 'GET /runs/step-2')).text).toBe('weights');
  expect((await wait(b, 's3://runs/step-2', '--timeout', '1s')).err).toContain("the bucket's home is unavailable");
});
