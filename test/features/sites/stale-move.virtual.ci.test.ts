import { expect, test } from 'vitest';
import { CommandSandbox } from '../../support/command-sandbox.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { UnrulyProxy } from '../../support/unruly-proxy.ts';

test('mv keeps a file whose only copy is one that a replica is about to delete', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  await using box = await CommandSandbox.start();
  using stack = new DisposableStack();
  const { a, b } = sites;
  const shard = { Bucket: 'runs', Key: 'step-1/shard' };
  const files = { [shard.Key]: 'weights' };
  await box.writeFiles(files);
  await a.client().createBucket({ Bucket: 'runs' });
  await a.admin.replicateBucket({ bucket: 'runs', sites: ['a', 'b'] });
  await a.client().putObject({ ...shard, Body: 'weights' });
  expect((await runCommand(['wait', `s3://runs/${shard.Key}`, '--dir', a.directory])).code).toBe(0);
  await b.stop();
  await a.client().deleteObject(shard);
  await a.stop();
  await b.start();
  const { endpoint, credentials } = b.server;
  const proxy = stack.adopt(await UnrulyProxy.start(Number(new URL(endpoint).port)), (each) => each.close());
  // The command would otherwise wait for the home for a long time.
  proxy.decide = ({ method, target }) => {
    const isRepeated = proxy.asked.filter((each) => each.method === method && each.target === target).length > 1;
    return isRepeated || method === 'PUT' ? 'deny' : undefined;
  };
  await runCommand(['mv', '-r', box.path(), 's3://runs'], {
    ...box.environment,
    AWS_ENDPOINT_URL: proxy.endpoint,
    AWS_ACCESS_KEY_ID: credentials.accessKeyId,
    AWS_SECRET_ACCESS_KEY: credentials.secretAccessKey,
  });
  expect(await box.files()).toEqual(files);
}, 120_000);
