/** Follows the advice to save objects as files, in a store that cannot read one of them. */
import { glob, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { testFolder } from '../../store/encryption/support.ts';
import { expectDiagnosis, untilReported } from '../../support/advice.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { contentOf, expectSaved, putObjectsToSave } from '../../support/save-objects.ts';

const bucket = 'models';

async function startDamaged(): Promise<TestSite> {
  const site = await TestSite.start('a', { volumes: 3 });
  await site.client().createBucket({ Bucket: bucket });
  const put = (Key: string) => site.client().putObject({ Bucket: bucket, Key, Body: contentOf(Key) });
  await putObjectsToSave(
    put,
    (await site.admin.status()).volumes.map(({ path }) => path),
  );
  return site;
}

async function printedBy({ directory }: TestSite, ...words: string[]): Promise<string> {
  return (await runWithText([...words, '--dir', directory])).out;
}

test('the advice about lost data saves the other objects', { timeout: 120_000 }, async () => {
  await using site = await startDamaged();
  await Array.fromAsync(site.admin.scrub());
  await untilReported('data.lost', site.directory);
  await expectSaved(await printedBy(site, 'status'), { bucket, directory: (await testFolder())('saved') });
});

test('the advice for a server that must not stop saves its objects', { timeout: 120_000 }, async () => {
  await using site = await startDamaged();
  for await (const path of glob(join(site.directory, '{catalog,volumes/*/journal/*}')))
    await rm(path, { recursive: true });
  // The diagnosis must stay the same after the server has noticed the loss.
  const states = async () => (await site.admin.status()).catalog.journals.map(({ state }) => state);
  await expect.poll(states, { timeout: 60_000 }).not.toContain('ok');
  await expectDiagnosis('unsafe_to_stop', site.directory);
  const advice = await printedBy(site, 'catalog', 'recover');
  await expectSaved(advice, { bucket, directory: (await testFolder())('saved') });
});
