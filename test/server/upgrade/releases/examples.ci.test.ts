/** This program continues the stored server of each release, and restores its backup. */
import { test } from 'vitest';
import { releasesWith } from '../baseline/examples.ts';
import { expectExample } from './upgrade.ts';

test.each(releasesWith('server.tar.zst'))('the example server of %s', (release) => expectExample(release, 'server'));
