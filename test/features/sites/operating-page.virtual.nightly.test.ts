/** Runs the commands of docs/operating/sites.md in their order. The comment after each command names its site. */
import { readFile } from 'node:fs/promises';
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';

const page = await readFile(new URL('../../../docs/operating/sites.md', import.meta.url), 'utf8');
const marker = { Bucket: 'runs', Key: 'llama/step-12000/.metadata' };

function run({ directory, server: { credentials } }: TestSite, line: string) {
  const keys = { AWS_ACCESS_KEY_ID: credentials.accessKeyId, AWS_SECRET_ACCESS_KEY: credentials.secretAccessKey };
  return runWithText(line.split(/ +/), { ...keys, COPYSET_DIR: directory });
}

test('the commands of the page work', async () => {
  await using east = await TestSite.start('east');
  await using west = await TestSite.start('west');
  await east.admin.createBucket({ bucket: 'runs' });
  await east.client().send(new PutObjectCommand({ ...marker, Body: 'done' }));
  expect(await run(east, 'checkpoint commit s3://runs/llama/step-12000/ --step 12000')).toMatchObject({ code: 0 });
  const withoutGroup = await run(east, 'bucket replicate runs --sites west');
  expect(withoutGroup).toMatchObject({ code: 2, err: expect.stringContaining('`copyset site invite') });
  const readAtWest = async () => (await west.client().send(new GetObjectCommand(marker))).Body?.transformToString();

  const commands = [...page.matchAll(/^ {4}copyset (.*?) +# at (.*)$/gm)];
  expect(commands).toHaveLength(page.match(/^ {4}copyset /gm)?.length ?? 0);
  let printed = '';
  for (const [, line = '', place] of commands) {
    if (line.endsWith('--replace')) {
      await west.stop();
      await west.erase();
      await west.start();
    }
    const invitation = [...printed.matchAll(/site join (\S+)/g)].at(-1)?.[1] ?? '';
    const result = await run(place === 'east' ? east : west, line.replace('INVITATION', invitation));
    expect(result, line).toMatchObject({ code: 0 });
    printed += result.out;
    if (line.startsWith('bucket rejoin')) {
      expect(await run(east, line)).toMatchObject({ code: 2, err: expect.stringContaining('has a replica: west') });
      expect((await run(west, 'bucket set runs --md5-etags off')).err).toMatch(/its home site east\n$/);
    }
    if (place !== 'the new west') continue;
    const links = async () => (await west.admin.status()).replication?.flatMap((each) => each.links);
    await expect.poll(links, { timeout: 30_000 }).toMatchObject([{ state: 'in-sync' }]);
  }
  expect(printed).toContain('Sites: east (this site), west');
  expect(printed).toContain('s3://runs, east → west: ');
  expect(await readAtWest()).toBe('done');
});
