/** Another service would serve a private repository to everybody whom the policy of its bucket admits. */
import { expect, test } from 'vitest';
import { CommandSandbox } from '../../support/command-sandbox.ts';
import { allow, publicPolicy } from '../hub/read-requests.ts';
import { MemorySource } from './memory-source.ts';

test('a target copies no private repository to where the policy of its bucket admits strangers', async () => {
  const [open, secret] = ['models/team/open/weights', 'private/models/team/secret/weights'];
  await using source = await MemorySource.start();
  await using place = await CommandSandbox.start();
  const publish = (keys: string) =>
    place.client.putBucketSetting('bucket', 'policy', publicPolicy(allow('s3:GetObject', keys)));
  const url = `s3://bucket/home?endpoint=${place.proxy.endpoint}&credentials=${await place.credentialsFile()}`;
  await source.add({ url });
  await source.caughtUp();

  await publish('*');
  for (const key of [open, secret]) await source.put(key, 'weights');
  await source.caughtUp(1);
  expect(await source.uncopied()).toEqual({ [secret]: expect.stringContaining('could publish') as unknown });
  await expect(place.client.head(place.object(secret))).rejects.toMatchObject({ code: 'not_found' });

  await publish('home/models/*');
  await source.caughtUp();
  for (const key of [open, secret]) await place.client.head(place.object(key));
}, 60_000);
