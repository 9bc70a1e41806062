import { test } from 'vitest';
import { isFullRun } from '../../../../tools/long-share.ts';
import { lostParts } from './lost-parts.conformance.ts';

/** lost-parts.ci.test.ts replaces it if only a share of the long tests runs. */
if (!isFullRun) test.skip('parts of a store are lost under a longer load: skipped: only in a full run');
else lostParts('parts of a store are lost under a longer load', { rounds: 10, writes: 200 });
