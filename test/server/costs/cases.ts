/** All cases, in the order in which they run. Rules come last, because they cause work in the background. */
import { batchCases } from './batch-cases.ts';
import type { Case } from './case.ts';
import { edgeCases } from './edge-cases.ts';
import { hubCases } from './hub-cases.ts';
import { objectCases } from './object-cases.ts';
import { bucketCases, ruleCases } from './setting-cases.ts';

export const cases: readonly Case[] = [
  ...edgeCases,
  ...objectCases,
  ...batchCases,
  ...bucketCases,
  ...hubCases,
  ...ruleCases,
];
