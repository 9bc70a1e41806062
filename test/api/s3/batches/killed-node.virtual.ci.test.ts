import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.ts';
import { startVirtualNodes } from '../../../store/cluster/virtual-nodes.ts';
import { batch, resultsIn } from '../../../support/batches.ts';
import { S3Client } from '../../../support/client.ts';
import { Comparison, policies, twins } from './compare.ts';

const seed = Number(process.env.COPYSET_SEED ?? 1);

test('batches equal single requests through any node, and a killed node loses no acknowledged entry', async () => {
  await using site = await startVirtualNodes(3);
  using stack = new DisposableStack();
  const [first, second, third] = site.nodes;
  for (const bucket of [...twins, 'bucket']) await first.s3.createBucket(bucket);
  for (const bucket of twins) await first.s3.enableVersioning(bucket);
  const clients: S3Client[] = [];
  for (const [at, Statement] of policies.entries()) {
    const key = await first.admin.createKey({
      name: `key-${at}`,
      policy: JSON.stringify({ Version: '2012-10-17', Statement }),
    });
    for (const { endpoint } of [second, third]) clients.push(stack.use(new S3Client({ endpoint, ...key })));
  }
  const comparison = new Comparison(seed);
  for (let step = 0; step < 8; step++) await comparison.step(clients);

  // Each node gets an upload, and the first is killed when it has written some of its objects.
  const random = seededRandom(seed);
  const folders = site.nodes.map(({ name }) => [
    `${name}/_SUCCESS`,
    ...Array.from({ length: 200 }, (_, at) => `${name}/${at}`),
  ]);
  const uploads = site.nodes.map(({ s3 }, at) =>
    s3.ask(batch('put', folders[at] ?? [])).then(resultsIn, () => undefined),
  );
  const isStored = async () => (await second.s3.list('bucket')).some(({ key }) => key.startsWith(first.name));
  while (!(await isStored())) await sleep(random.integer(2));
  await first.kill();
  const answers = await Promise.all(uploads);
  expect(answers.map((results) => results?.every(({ status }) => status === 200))).toEqual([undefined, true, true]);
  for (const [at, keys] of folders.entries()) {
    const found = resultsIn(await third.s3.ask(batch('get', keys)));
    const present = found.filter(({ status }) => status !== 404);
    expect(present.map(({ content }) => String(content))).toEqual(present.map(({ key }) => key));
    if (answers[at] !== undefined || found[0]?.status === 200) expect(present).toHaveLength(keys.length);
  }

  for (let step = 0; step < 12; step++) await comparison.step(clients);
  await comparison.compareVersions(second.s3);
});
