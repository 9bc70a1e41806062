import { generateKeyPairSync } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { renewedCertificate, testCertificate } from '../../../../test/support/test-certificate.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { JobRunner } from '../../../base/jobs/runner.ts';
import { createLog } from '../../../base/observe/log.ts';
import { systemRandom } from '../../../base/random.ts';
import { newSiteKey } from '../../../contracts/admin/site-key.ts';
import { serverCertificate } from '../../../store/startup/site/authority.ts';
import { readCertificate, watchCertificate } from './certificate-files.ts';
import type { Certificate } from './http-server.ts';

/** Polls often. */
const clock: Clock = { ...systemClock, sleep: (_, options) => systemClock.sleep(5, options) };

let folder: string;
let files: { readonly cert: string; readonly key: string };

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-tls-'));
  files = { cert: join(folder, 'cert.pem'), key: join(folder, 'key.pem') };
  await writeFile(files.cert, testCertificate.cert);
  await writeFile(files.key, testCertificate.key);
});

afterEach(() => rm(folder, { recursive: true, force: true }));

test('a renewed certificate is used once its key has been replaced, too', async () => {
  const current = await readCertificate(files);
  const changed = Promise.withResolvers<Certificate>();
  const failed = Promise.withResolvers<void>();
  const log = createLog({
    level: 'warn',
    clock,
    write: (line) => {
      expect(line).toContain('stays in use');
      expect(line).not.toContain('PRIVATE');
      failed.resolve();
    },
  });
  await using runner = new JobRunner({ clock, log });
  watchCertificate('S3', { files, current, onChange: changed.resolve, runner, log });
  await writeFile(files.cert, renewedCertificate.cert);
  await failed.promise;
  await writeFile(files.key, renewedCertificate.key);
  expect(await changed.promise).toMatchObject(renewedCertificate);
});

test('files that are missing or do not match are rejected with the reason', async () => {
  await expect(readCertificate({ ...files, key: join(folder, 'none') })).rejects.toThrow('cannot read');
  await writeFile(files.key, renewedCertificate.key);
  await expect(readCertificate(files)).rejects.toThrow('not a valid pair');
});

test.for(['cert', 'key', 'clientCa'])('an empty %s file, as during a renewal, is rejected', async (name) => {
  const empty = join(folder, 'empty.pem');
  await writeFile(empty, '');
  await expect(readCertificate({ ...files, [name]: empty })).rejects.toThrow(empty);
});

test('a key of another type than that of the certificate is rejected', async () => {
  await writeFile(files.key, generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }));
  await expect(readCertificate(files)).rejects.toThrow('not a valid pair');
});

test.for([true, false])(
  'an expired certificate is reported, and replaces no valid one (in use: %s)',
  async (isInUse) => {
    const validity = { notBefore: new Date(0), notAfter: new Date(1_000) };
    const expired = await serverCertificate(newSiteKey(systemRandom), ['localhost'], validity);
    await writeFile(files.cert, expired.certificate);
    await writeFile(files.key, expired.key);
    const current = isInUse ? await readCertificate(files) : testCertificate;
    const lines: string[] = [];
    const log = createLog({ level: 'warn', clock, write: (line) => void lines.push(line) });
    await using runner = new JobRunner({ clock, log });
    watchCertificate('S3', { files, current, onChange: () => expect.unreachable(), runner, log });
    await expect.poll(() => lines[0]).toContain(isInUse ? 'clients may fail' : 'stays in use');
  },
);
