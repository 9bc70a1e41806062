import { test } from 'vitest';
import { sized } from '../../support/size.ts';
import { surviveKills } from './survive-kills.ts';

test('every event arrives although the coordinator and the receiver are killed', async () => {
  await surviveKills({ writes: sized({ sample: 200, full: 10_000 }), kills: sized({ sample: 1, full: 4 }) });
});
