/** A store as docs/ml-teams.md sets it up for training. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';
import { runHere } from '../../support/run-command.ts';
import { exampleWith } from './guide.ts';

/** Starts a store with the guide's rule, and with its key for this run. It stops when the test ends. */
export async function startGuideStore(run: string, editPolicy = (policy: string) => policy) {
  const site = await TestSite.start('a');
  onTestFinished(() => site[Symbol.asyncDispose]());
  const command = async (...args: string[]) => {
    const { code, out, err } = await runHere(...args, '--dir', site.directory);
    expect(code, err).toBe(0);
    return out;
  };
  await site.admin.createBucket({ bucket: 'runs', md5Etags: false });
  const [rule = ''] = /checkpoint rule .*/.exec(exampleWith('copyset checkpoint rule')) ?? [];
  await command(...rule.replaceAll("'", '').split(' '));
  const policy = join(site.directory, '../trainer.json');
  await writeFile(policy, /^\{.*^\}/ms.exec(editPolicy(exampleWith('trainer.json')))?.[0] ?? '');
  const key = JSON.parse(await command('key', 'create', run, '--policy', policy)) as typeof site.server.credentials;
  return { site, endpoint: site.server.endpoint, key, command };
}

export type GuideStore = Awaited<ReturnType<typeof startGuideStore>>;
