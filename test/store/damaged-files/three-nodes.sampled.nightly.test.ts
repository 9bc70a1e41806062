import { test } from 'vitest';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { sweep } from './sweep.ts';

const missing = whyNoEtcd();
if (missing === undefined) await sweep('three nodes');
else test('three nodes survive damaged files', ({ skip }) => skip(`skipped: ${missing}`));
