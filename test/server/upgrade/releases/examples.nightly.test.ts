/** This program continues the other stored setups of each release. */
import { describe, test } from 'vitest';
import { releasesWith } from '../baseline/examples.ts';
import { setups, whyNoSetup } from './deployment.ts';
import { expectExample } from './upgrade.ts';

describe.each(setups.filter((setup) => setup !== 'server'))('the example %s', (setup) => {
  const missing = whyNoSetup(setup);

  test.for(releasesWith(`${setup}.tar.zst`))('of %s', async (release, { skip }) => {
    skip(missing !== undefined, missing);
    await expectExample(release, setup);
  });
});
