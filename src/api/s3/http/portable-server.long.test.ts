/** portable-server-tls.ci.test.ts runs the same tests with TLS, and wire-portable.ci.test.ts has none. */
import { test } from 'vitest';
import { isFullRun } from '../../../../tools/long-share.ts';
import { httpServerConformance } from './http-server.conformance.ts';

if (!isFullRun) test.skip('the portable HTTP server without TLS: skipped: only in a full run');
else httpServerConformance('portable', { pipeline: 'cut' });
