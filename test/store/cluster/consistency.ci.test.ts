import { testConsistency } from './consistency.conformance.ts';

testConsistency({ usesTls: true, threads: 2 });
