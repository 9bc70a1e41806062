import { expect, test } from 'vitest';
import { version } from '../../../base/version.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { issue } from '../../../contracts/admin/issues.ts';
import { checkServer } from './server.ts';

test('a server whose metrics cannot be read is not taken for stopped, and its problems are shown', async () => {
  const issues = [issue('data.lost', {}, '1 object is lost.')];
  const status = { version, metrics: 'http://127.0.0.1:1', issues } as unknown as StoreStatus;
  const anyPort = { host: '127.0.0.1', port: 0 };
  const options = { directory: 'unused', catalog: undefined, listen: anyPort, metricsListen: anyPort };
  expect(await checkServer(options, status)).toMatchObject([
    { check: 'server', state: 'warning' },
    { check: 'store', state: 'problem', code: 'data.lost' },
    { check: 'version', state: 'ok' },
  ]);
});
