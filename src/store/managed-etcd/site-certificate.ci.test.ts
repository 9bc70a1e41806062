import { X509Certificate } from 'node:crypto';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { type Clock, systemClock } from '../../base/clock.ts';
import { JobRunner } from '../../base/jobs/runner.ts';
import { silentLog } from '../../base/observe/log.ts';
import { dayMs } from '../../base/units.ts';
import { keepSiteCertificate } from './site-certificate.ts';

test('the certificate is for servers only, follows the clock in both directions, and is repaired', async () => {
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(await mkdtemp(join(tmpdir(), 'copyset-tls-')), (path) => rm(path, { recursive: true }));
  let nowMs = Date.UTC(2030, 0);
  const clock: Clock = { ...systemClock, wallMs: () => nowMs, sleep: (_, call) => systemClock.sleep(5, call) };
  const node = {
    stack,
    siteKey: 's'.repeat(32),
    runner: new JobRunner({ clock, log: silentLog }),
    self: { address: 'node1:9001' },
  };
  const path = join(folder, 'server.pem');
  await keepSiteCertificate(node, { path, names: ['s3.example.com'] }, clock);
  const read = async () => new X509Certificate(await readFile(path));
  const serverAuth = '1.3.6.1.5.5.7.3.1';
  expect((await read()).keyUsage).toEqual([serverAuth]);
  expect((await read()).subjectAltName).toContain('DNS:s3.example.com, DNS:node1');
  for (const days of [2, -365]) {
    nowMs += days * dayMs;
    await expect.poll(async () => (await read()).validToDate.getTime()).toBe(nowMs + 90 * dayMs);
  }
  for (const file of [path, join(folder, 'authority.pem')]) {
    await writeFile(file, 'damaged');
    await expect.poll(() => readFile(file, 'utf8'), { timeout: 10_000 }).toContain('END CERTIFICATE');
  }
});
