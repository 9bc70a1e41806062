import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { resolveWithOrigins } from '../../../../base/config/resolve.ts';
import { connectAdmin } from '../../../../clients/admin/client.ts';
import { serverOptionNames, serverTable } from '../../../../server/options/table.ts';
import { collectReport } from './report.ts';

test('a check that hangs is named, and the later checks still run', async () => {
  const dir = await mkdtemp(join(tmpdir(), 'copyset-report-'));
  const silent = createServer().listen(0, '127.0.0.1');
  onTestFinished(async () => {
    silent.close().closeAllConnections();
    await rm(dir, { recursive: true, force: true });
  });
  await once(silent, 'listening');
  const environment = {
    COPYSET_HUB_UPSTREAM: `http://127.0.0.1:${(silent.address() as AddressInfo).port}`,
    COPYSET_HUB_BUCKET: 'mirror',
    COPYSET_HUB_REPOSITORIES: 'owner/*',
  };
  const configuration = resolveWithOrigins(serverTable, serverOptionNames, { given: { dir }, environment });
  const { checks } = parse(await collectReport({ admin: connectAdmin(dir), configuration, timeoutMs: 1_000 }));
  const fix = 'Look for a disk or a service that does not answer.';
  expect(checks).toContainEqual({
    check: 'mirror',
    state: 'problem',
    message: 'The check did not finish in time.',
    fix,
  });
  expect(checks).toContainEqual(expect.objectContaining({ check: 'server' }));
});
