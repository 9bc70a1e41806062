import { expect, test } from 'vitest';
import { chooseHttpServer } from './server.ts';

const obstacle = 'its parser cannot be loaded';

test.each([
  ['auto', undefined, 'fast', 'selected automatically'],
  ['auto', obstacle, 'portable', `the fast HTTP server cannot run: ${obstacle}`],
  ['fast', undefined, 'fast', 'as configured'],
  ['portable', undefined, 'portable', 'as configured'],
] as const)('--s3-front %s, with the obstacle %s, selects the %s server', (choice, found, kind, reason) => {
  expect(chooseHttpServer(choice, found)).toEqual({ kind, reason });
});

test('the status tells if koffi is missing', () => {
  expect(chooseHttpServer('auto', undefined, false).reason).toMatch(/^selected automatically; .*koffi/);
});

test('a configured fast server that cannot run is an error', () => {
  expect(() => chooseHttpServer('fast', obstacle)).toThrow(
    `the fast HTTP server cannot run: ${obstacle}; use --s3-front auto`,
  );
});
