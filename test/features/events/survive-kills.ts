/** Clients write to three nodes while nodes and the receiver are killed. Every change must cause its event. */
import { expect, vi } from 'vitest';
import { patiently, startDevSite } from '../../support/dev-site.ts';
import { hookArn, Receiver } from './receiver.ts';

const rules = `<NotificationConfiguration><QueueConfiguration><Queue>${hookArn}</Queue>
  <Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:*</Event></QueueConfiguration></NotificationConfiguration>`;

/** The kills are spread evenly over the writes. Each hits the coordinator, which delivers the events. */
export async function surviveKills({ writes, kills }: { readonly writes: number; readonly kills: number }) {
  await using receiver = await Receiver.start();
  const { webhooks, webhookSecrets } = receiver.settings;
  await using site = await startDevSite('--webhooks', webhooks, '--webhook-secrets', webhookSecrets);
  const [first] = site.nodes;
  await first.s3.createBucket('runs');
  const configure = () => first.s3.ask({ method: 'PUT', target: '/runs?notification=', body: Buffer.from(rules) });
  await vi.waitUntil(async () => (await configure()).status === 200, patiently);

  const expected: string[] = [];
  let attempts = 0;
  const anyNode = () => (site.nodes[attempts++ % site.nodes.length] ?? first).s3;
  const write = async (at: number) => {
    await vi.waitFor(() => anyNode().put('runs', `k${at}`, Buffer.from(`data ${at}`)), patiently);
    expected.push(`ObjectCreated:Put k${at}`);
    if (at % 10 !== 0) return;
    await vi.waitFor(() => anyNode().delete('runs', `k${at}`), patiently);
    expected.push(`ObjectRemoved:Delete k${at}`);
  };
  let next = 0;
  const writeUpTo = (end: number) =>
    Promise.all(
      Array.from({ length: 16 }, async () => {
        while (next < end) await write(next++);
      }),
    );

  for (let kill = 1; kill <= kills; kill++) {
    const [start, end] = [next, Math.round((writes * kill) / kills)];
    const reached = (share: number) => vi.waitUntil(() => next >= start + (end - start) * share, { timeout: 900_000 });
    const { nodes = [] } = await first.admin.status();
    const coordinator = site.nodes.find(({ name }) => nodes.some((node) => node.name === name && node.isCoordinator));
    const writing = writeUpTo(end);
    await reached(0.2);
    await receiver.kill();
    await reached(0.4);
    // In every other round, the node dies while it delivers. In the others, it dies with a backlog.
    if (kill % 2 === 0) await receiver.listen();
    await reached(0.6);
    await (coordinator ?? first).kill();
    await reached(0.8);
    if (kill % 2 === 1) await receiver.listen();
    await writing;
    await site.restartNodes();
  }

  const webhook = async () => (await first.admin.status()).webhooks?.[0];
  await expect.poll(webhook, { timeout: 300_000, interval: 500 }).toMatchObject({ waiting: 0, dropped: 0 });
  expect(new Set(receiver.lines)).toEqual(new Set(expected));
  return { changes: expected.length, received: receiver.events.length };
}
