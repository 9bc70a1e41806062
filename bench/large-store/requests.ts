/** Measures the CPU time of requests in the server and its database together, and checks every answer. */
import assert from 'node:assert/strict';
import { randomBytes, randomInt } from 'node:crypto';
import { mapBounded } from '../../src/base/async/promises.ts';
import { findText, type S3Client } from '../../test/support/client.ts';
import { keyAt, topFolder } from '../../test/support/fill-catalog.ts';
import { median } from '../../test/support/statistics.ts';
import { bucket } from '../load/endpoint.ts';
import type { Trial } from './figures.ts';
import { objectBytes } from './fill.ts';

type Workload = {
  readonly name: string;
  readonly perRound: number;
  readonly atOnce: number;
  readonly send: () => Promise<unknown>;
};

/** The median of the rounds leaves out the first one, in which the code is compiled. */
const rounds = 5;
const pageKeys = 1_000;

export async function measureRequests(trial: Trial): Promise<void> {
  const { store, meter, isQuick, signal, record } = trial;
  using client = store.client();
  for (const { name, perRound, atOnce, send } of workloadsOf(trial, client)) {
    const cpuMs: number[] = [];
    for (let round = 0; round < (isQuick ? 1 : rounds); round++) {
      signal.throwIfAborted();
      const before = meter.cpuSeconds();
      await mapBounded(Array.from({ length: perRound }), atOnce, send);
      cpuMs.push((1000 * (meter.cpuSeconds() - before)) / perRound);
    }
    record({ name: `${name}, CPU ms`, value: median(cpuMs), isCompared: true });
  }
}

export async function readObject(client: S3Client, number: number): Promise<void> {
  assert.equal((await client.get(bucket, keyAt(number)))?.body.length, objectBytes);
}

function workloadsOf({ store, size }: Trial, client: S3Client): readonly Workload[] {
  const anywhere = () => randomInt(size - pageKeys);
  const list = async (keys: number, delimiter = '') => {
    const query = {
      delimiter,
      'list-type': '2',
      'max-keys': `${keys}`,
      prefix: topFolder,
      'start-after': keyAt(anywhere()),
    };
    const { body } = await client.ask({ method: 'GET', target: `/${bucket}?${new URLSearchParams(query).toString()}` });
    assert.equal(findText(body.toString(), 'KeyCount'), `${keys}`, body.toString().slice(0, 500));
  };
  const put = () => client.put(bucket, `${keyAt(anywhere())}.${randomInt(1e9)}`, randomBytes(objectBytes));
  const scrape = async () => assert.equal(await store.metric('copyset_scrape_failures_total'), 0);
  return [
    { name: 'GET of 4 KiB', perRound: 2_000, atOnce: 16, send: () => readObject(client, anywhere()) },
    { name: 'PUT of 4 KiB', perRound: 1_000, atOnce: 16, send: put },
    { name: 'page of 10 keys', perRound: 300, atOnce: 2, send: () => list(10) },
    { name: 'page of 1,000 keys', perRound: 40, atOnce: 2, send: () => list(pageKeys) },
    { name: 'page of 10 folders', perRound: 60, atOnce: 2, send: () => list(10, '/') },
    { name: '`status`', perRound: 40, atOnce: 1, send: () => store.admin.status() },
    { name: 'scrape', perRound: 40, atOnce: 1, send: scrape },
  ];
}
