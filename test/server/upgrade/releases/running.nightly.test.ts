/** The program of each release builds each of its setups and is then replaced, as an operator does it. */
import { readdirSync, readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { releasesWith } from '../baseline/examples.ts';
import { hashFiles } from '../hash-files.ts';
import { Deployment, type Member, setupsOf, today, whyNoSetup } from './deployment.ts';
import { isBefore, whyNoProgram } from './releases.ts';
import { expectUpgrade } from './upgrade.ts';
import { endSetup, writeSetup } from './write.ts';

/** Returns the log of a program that must end instead of getting ready. */
async function refusalOf(all: Deployment, program: string, member: Member): Promise<string> {
  all.program = program;
  const process = all.launch(member);
  await expect(process.printed('\n'), `the start of ${member} with ${program}`).rejects.toThrow(/ended with [1-3]/);
  return process.err;
}

/** The release can still start afterwards, so the store was not marked. */
async function expectRefusalWhileRunning(all: Deployment): Promise<void> {
  const member = all.nodes.at(-1) ?? 'a';
  if (member === 'a')
    expect.soft(await refusalOf(all, today, member)).toMatch(/stop it first|earlier release is still using/);
  else {
    await all.stop(member);
    const before = await filesOf(all, member);
    expect.soft(await refusalOf(all, today, member)).toMatch(/earlier release is still using it.*Stop node/);
    expect(await filesOf(all, member)).toEqual(before);
  }
  expect(readdirSync(all.path(member)).filter((name) => name.startsWith('catalog-level'))).toEqual([]);
  all.program = all.release;
  await all.stop(member);
  await all.start(member);
}

/**
 * A node must start its own etcd to learn anything about the catalog. That changes the files of etcd, and the ages of
 * the members in `site.json`, which tell those files from an old copy.
 */
async function filesOf(all: Deployment, member: Member): Promise<unknown> {
  const files = await hashFiles(all.path(member));
  const siteFile = all.path(member, 'site.json');
  if (siteFile in files) {
    const site: unknown = JSON.parse(readFileSync(siteFile, 'utf8'));
    files[siteFile] = JSON.stringify(site, (name, value) => (name === 'ages' || name === 'crc32c' ? undefined : value));
  }
  return Object.entries(files).filter(([path]) => !path.startsWith(all.path(member, 'etcd')));
}

async function expectRefusalOfMigrated(all: Deployment): Promise<void> {
  // These releases stumble over the new layout of etcd before they read the level; see docs/operating/upgrade.md.
  const stumbles = all.setup === 'etcd' && isBefore(all.release, 'dfbf5e47');
  const reason = stumbles ? 'The number NaN cannot be converted to a BigInt' : /format|version/;
  for (const member of all.setup === 'two-sites' ? (['a', 'west'] as const) : (['a'] as const)) {
    const before = await filesOf(all, member);
    expect.soft(await refusalOf(all, all.release, member)).toMatch(reason);
    expect(await filesOf(all, member)).toEqual(before);
  }
}

describe.each(releasesWith('server.tar.zst'))('the program of %s', (release) => {
  test.for(setupsOf(release))('is replaced in the setup %s', { timeout: 1_200_000 }, async (setup, { skip }) => {
    const missing = whyNoProgram(release) ?? whyNoSetup(setup);
    skip(missing !== undefined, missing);
    const needsMigration = isBefore(release, '7c9bcd333');
    await using all = await Deployment.reserve(release, setup);
    const record = await writeSetup(all, { isStored: false });
    if (needsMigration) await expectRefusalWhileRunning(all);
    await endSetup(all, record);
    await expectUpgrade(all);
    if (needsMigration) await expectRefusalOfMigrated(all);
  });
});
