/** The scheduler extender in front of a real store. The messages are those that kube-scheduler sends. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { raceAbort } from '../../../src/base/async/abort.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { createLog } from '../../../src/base/observe/log.ts';
import { scoreMachines, startExtender } from '../../../src/cli/client/scheduling/extender.ts';
import { cacheLimits, LocationCache } from '../../../src/cli/client/scheduling/location-cache.ts';
import type { LocalityService } from '../../../src/contracts/admin/locality-service.ts';
import { type Server, startServer } from '../../../src/server/library/start-server.ts';
import { S3Client } from '../../support/client.ts';
import { SimTime } from '../../support/sim-clock.ts';

let server: Server;
const warnings: string[] = [];
const log = createLog({ level: 'warn', clock: systemClock, write: (line) => warnings.push(line) });

beforeAll(async () => {
  server = await startServer();
  using client = new S3Client({ ...server.credentials, endpoint: server.endpoint });
  await client.createBucket('data');
  await client.put('data', 'train/0', Buffer.from('sample'));
});

afterAll(() => server.stop());

test('a machine scores for the bytes on it, and half as much for those elsewhere in its zone', () => {
  const nodes = [
    { name: 'copyset-0', machine: 'gpu-a', zone: 'east', endpoint: '', bytes: 100 },
    { name: 'gpu-b', zone: 'east', endpoint: '', bytes: 40 },
    { name: 'gpu-c', zone: 'west', endpoint: '', bytes: 0 },
  ];
  const location = { files: 1, bytes: 100, nodes, zones: [{ name: 'east', bytes: 100 }], sites: [] };
  const machines = [
    { name: 'gpu-a' },
    { name: 'gpu-b.example.com' },
    { name: 'without-node', zone: 'east' },
    { name: 'gpu-c', zone: 'west' },
    { name: 'copyset-0' },
  ];
  expect(scoreMachines(location, machines).map(({ Score }) => Score)).toEqual([10, 7, 5, 0, 0]);
});

test('a pod whose data set is unknown gets no preference, and a malformed request gets a 400', async () => {
  const listen = { host: '127.0.0.1', port: 0 };
  await using extender = await startExtender({ admin: server.admin, listen, zoneLabel: 'z', clock: systemClock, log });
  const post = (body: object) => {
    const headers = { 'content-type': 'application/json' };
    return fetch(`${extender.url}/prioritize`, { method: 'POST', headers, body: JSON.stringify(body) });
  };
  const scores = async (dataSet: string | undefined) => {
    const Pod = { metadata: { name: 'job', annotations: { 'copyset.io/dataset': dataSet } } };
    return (await post({ Pod, Nodes: null, NodeNames: ['server'] })).json();
  };
  await expect.poll(() => scores('s3://data/train')).toEqual([{ Host: 'server', Score: 10 }]);
  for (const dataSet of [undefined, 's3://data/missing', 's3://missing', 'http://data'])
    expect(await scores(dataSet)).toEqual([{ Host: 'server', Score: 0 }]);
  await expect.poll(() => warnings.join()).toContain('no objects whose names begin with s3://data/missing');
  expect(warnings.join()).toContain('must be s3://BUCKET/PREFIX');
  const refused = await post({ Pod: { metadata: {} }, NodeNames: 7 });
  expect([refused.status, await refused.text()]).toEqual([400, expect.stringContaining('NodeNames')]);
});

test('a store that hangs delays pods for a limited time, and is asked again later', async () => {
  const time = new SimTime();
  const clock = time.clock();
  const page = await server.admin.locateObjects({ bucket: 'data', prefix: '' });
  let [calls, hangs] = [0, true];
  const admin: LocalityService = {
    locateObjects: async (_, options) => {
      calls += 1;
      return hangs ? raceAbort(new Promise<never>(() => undefined), options?.signal) : { ...page, next: 'endless' };
    },
  };
  const cache = new LocationCache({ admin, clock, log });
  const find = (key: string) => time.run(cache.find({ bucket: 'data', key }), cacheLimits.waitMs, 'a pod');
  for (let pod = 0; pod < 20; pod++) expect(await find('train')).toBeUndefined();
  expect([calls, time.nowMs]).toEqual([1, cacheLimits.waitMs]);
  for (let pod = 0; pod < 20; pod++) await find(`other-${pod}`);
  expect(calls).toBe(cacheLimits.lookupsAtOnce);

  calls = 0;
  hangs = false;
  await time.run(clock.sleep(cacheLimits.keepMs), cacheLimits.keepMs, 'the pause');
  for (let pod = 0; pod < 20; pod++) expect(await find('train')).toMatchObject({ files: cacheLimits.pages });
  expect(calls).toBe(cacheLimits.pages);
  for (let pod = 0; pod < cacheLimits.dataSets; pod++) await find(`other-${pod}`);
  calls = 0;
  await find('train');
  expect(calls, 'the oldest data set was forgotten').toBe(cacheLimits.pages);
});

test('the first pod after a long pause is placed by where the data is now', async () => {
  const time = new SimTime();
  const clock = time.clock();
  let page = await server.admin.locateObjects({ bucket: 'data', prefix: '' });
  const admin: LocalityService = { locateObjects: () => clock.sleep(10).then(() => page) };
  const cache = new LocationCache({ admin, clock, log });
  const find = () => time.run(cache.find({ bucket: 'data', key: '' }), cacheLimits.waitMs, 'a pod');
  expect(await find()).toMatchObject({ bytes: 6 });
  page = { ...page, objects: page.objects.map((object) => ({ ...object, bytes: 7 })) };
  await time.run(clock.sleep(cacheLimits.keepMs), cacheLimits.keepMs, 'the pause');
  expect(await find()).toMatchObject({ bytes: 7 });
});
