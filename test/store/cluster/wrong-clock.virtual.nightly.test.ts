/** A site in which one node has a wrong date. */
import { expect, test } from 'vitest';
import { dayMs, hourMs } from '../../../src/base/units.ts';
import { remedyByHand, untilReported } from '../../support/advice.ts';
import { S3Client } from '../../support/client.ts';
import { runHere } from '../../support/run-command.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { bucket, countDated, createDatedBucket, runPass, waiting, writeDated } from '../clock/dated-objects.ts';
import { launchSingleEtcd } from './machines/databases.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const args = ['--volumes', '1'];
const untouched = { objects: 1, versions: 2, uploads: 1 };

const readiness = async ({ metrics }: ServedNode) => (await fetch(`${metrics}/readyz`)).status;
const coordinatorAt = async (node: ServedNode) => (await node.status()).nodes?.find((each) => each.isCoordinator)?.name;

test('a wrong clock decides nothing, whether its node is one of three, alone, or one of two', async () => {
  await using network = new VirtualNetwork();
  const catalog = launchSingleEtcd(await network.add('db'));
  await using site = await ServedSite.create(catalog);
  const start = async (name: string) => site.start(name, { args, machine: await network.add(name) });
  const machine = await network.add('wrong');
  // The first node has the lowest number, so it coordinates whenever it may.
  const startWrong = () => site.start('wrong', { args, machine });
  const clientOf = ({ endpoint }: ServedNode) =>
    new S3Client({ ...site.key, endpoint, wallMs: () => Date.now() + machine.virtual.clockAheadMs });
  const first = await startWrong();
  const [b, c] = await Promise.all([start('b'), start('c')]);
  await createDatedBucket(b.client);
  const retained = await writeDated(b.client, 'key');
  expect(await coordinatorAt(b)).toBe('wrong');

  await first.stop();
  machine.setClock(365 * dayMs);
  const wrong = await startWrong();
  using sameError = clientOf(wrong);
  const { about, message } = await untilReported('node.clock', b.directory);
  expect([about, message]).toEqual([{ node: 'wrong' }, expect.stringContaining('365 days ahead of the other nodes')]);
  await expect.poll(() => Promise.all([wrong, b, c].map(readiness)), waiting).toEqual([503, 200, 200]);
  await expect.poll(() => coordinatorAt(b), waiting).toMatch(/^[bc]$/);
  await runPass(b.client, () => b.status());
  expect((await sameError.ask({ method: 'DELETE', target: `/${bucket}/key` })).status).toBe(503);
  expect(await countDated(b.client)).toEqual(untouched);
  expect((await runHere('doctor', '--dir', b.directory, '--catalog', catalog)).out).toContain('clock of node wrong');
  const metrics = await (await fetch(`${b.metrics}/metrics`)).text();
  expect(metrics).toMatch(/^copyset_node_clock_skew_seconds\{node="wrong"\} 3153\d{4}\b/m);
  await remedyByHand('node.clock', wrong.directory, () => machine.setClock(0));
  await expect.poll(() => coordinatorAt(b), waiting).toBe('wrong');
  await expect.poll(() => readiness(wrong), waiting).toBe(200);

  // A single server would believe a jump of ten days.
  await Promise.all([wrong, b, c].map((node) => node.stop()));
  machine.setClock(10 * dayMs);
  const alone = await startWrong();
  const warning = await untilReported('clock.ahead', alone.directory);
  expect(warning).toMatchObject({ message: expect.stringContaining('too few nodes'), commands: [] });
  machine.setClock(365 * dayMs);
  using aloneClient = clientOf(alone);
  await runPass(aloneClient, () => alone.status());
  expect((await aloneClient.ask({ method: 'DELETE', target: retained })).status).toBe(403);

  const second = await start('b');
  for (const aheadMs of [365 * dayMs, -hourMs]) {
    machine.setClock(aheadMs);
    const problem = `The clock of node wrong is ${aheadMs > 0 ? '365 days ahead of' : '60 minutes behind'} b.`;
    const problems = async () => (await second.status()).problems;
    await expect.poll(problems, waiting).toContainEqual(expect.stringContaining(problem));
    await expect.poll(() => Promise.all([alone, second].map(readiness)), waiting).toEqual([503, 200]);
  }
  expect(await countDated(second.client)).toEqual(untouched);
});
