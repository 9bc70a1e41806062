import { rm } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { deployments } from './drills/deployments.ts';
import { launch } from './launch.ts';
import type { Plan } from './plan.ts';

test('a simulated server keeps its promises through a command and a power loss', { timeout: 300_000 }, async ({
  signal,
}) => {
  const plan: Plan = {
    seed: 1,
    backend: 'simulated',
    deployment: deployments.server,
    traffic: 'light',
    steps: [
      { kind: 'command', name: 'status', seed: 2, number: 1 },
      { kind: 'fault', name: 'power loss', place: 'home', moment: 'requests', seed: 1, number: 2 },
    ],
  };
  const result = await launch(plan, undefined, signal);
  expect(result.findings, `The logs are in ${result.folder}.`).toEqual([]);
  await rm(result.folder, { recursive: true });
  expect(result.counts).toMatchObject({ 'command: status': { effective: 1 }, 'fault: power loss': { effective: 1 } });
});
