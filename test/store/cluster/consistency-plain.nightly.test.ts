/** consistency.ci.test.ts runs the same tests with TLS and threads. */
import { testConsistency } from './consistency.conformance.ts';

testConsistency({ usesTls: false, threads: 0 });
