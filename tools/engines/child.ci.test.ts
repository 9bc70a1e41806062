import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { freePort, freePorts, isFree } from './child.ts';

test('chosen ports are free and below the ephemeral range', async () => {
  for (const port of await freePorts(3)) {
    expect(port).toBeLessThan(32_768);
    expect(await isFree(port)).toBe(true);
  }
});

test('no port is chosen twice, not even by another process', async () => {
  // Without reservations, this many random choices would almost certainly contain a duplicate.
  const count = 250;
  const ours = await Promise.all(Array.from({ length: count }, () => freePort()));
  const script = `
    const { freePort } = await import(${JSON.stringify(new URL('./child.ts', import.meta.url))});
    console.log(JSON.stringify(await Promise.all(Array.from({ length: ${count} }, () => freePort()))));`;
  const printed = execFileSync(process.execPath, ['--input-type=module', '--eval', script], { encoding: 'utf8' });
  expect(new Set([...ours, ...(JSON.parse(printed) as number[])]).size).toBe(2 * count);
});
