/**
 * `TEST_SOAK_MINUTES=30` sets the time of all deployments together.
 *
 * @module-tag alone
 */
import { randomInt } from 'node:crypto';
import { test } from 'vitest';
import { seedsToRun } from '../../support/seeds.ts';
import type { Shape } from './deployment.ts';
import { soak } from './soak.ts';

const shapes: readonly (readonly [string, Shape])[] = [
  ['one server and a fleet with TLS', { nodes: 1, edges: 2, hasTls: true }],
  ['one server and a fleet without TLS', { nodes: 1, edges: 2, hasTls: false }],
  ['three nodes with TLS', { nodes: 3, edges: 0, hasTls: true }],
  ['three nodes and an edge without TLS', { nodes: 3, edges: 1, hasTls: false }],
];
const seconds = (60 * Number(process.env.TEST_SOAK_MINUTES ?? 2)) / shapes.length;
const [seed = 1] = seedsToRun(randomInt(1e9), 1);

test.runIf(process.platform === 'linux').for(shapes)(
  '%s: amid faults, no tenant gets a wrong byte, and all memory returns',
  { timeout: 1000 * (seconds + 600) },
  async ([, shape]) => await soak(shape, { seed, seconds }),
);
