import { test } from 'vitest';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { sized } from '../../support/size.ts';
import { sweep } from './sweep.ts';

const missing = whyNoEtcd();
if (missing === undefined) await sweep('three nodes', sized({ sample: 1, full: 5 }));
else test('three nodes survive damaged files', ({ skip }) => skip(`skipped: ${missing}`));
