import { test } from 'vitest';
import { surviveKills } from './survive-kills.ts';

test('every event arrives although the coordinator and the receiver are killed', async () => {
  await surviveKills({ writes: 200, kills: 1 });
}, 300_000);
