/** The full version. If only a share of the long tests runs, overload.test.ts replaces it. */
import { describe } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';
import { overloadConformance } from './overload.conformance.ts';

describe.skipIf(!isFullRun)('for longer, with thousands of connections', () =>
  overloadConformance({
    loadMs: 15_000,
    idleConnections: 2_000,
    slowConnections: 200,
    largeBodies: 64,
    streams: 64,
    streamMiB: 64,
  }),
);
