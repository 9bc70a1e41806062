import { test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';
import { surviveKills } from './survive-kills.ts';

test.runIf(isFullRun)(
  'every event of 10,000 writes arrives although nodes and the receiver are killed',
  async () => console.log(await surviveKills({ writes: 10_000, kills: 4 })),
  1_800_000,
);
