/** Checks the documented rate of slow downloads. Time runs faster, but the kernel's buffers have their real size. */
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { defaultS3Limits } from '../../../src/api/s3/limits.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { bodyOf } from '../../support/bodies.ts';
import { startTestS3Api } from '../../support/s3-api.ts';
import { testCertificate } from '../../support/test-certificate.ts';

const speedUp = 15;
const limits = {
  idleTimeoutMs: defaultS3Limits.idleTimeoutMs / speedUp,
  minBytesPerSecond: defaultS3Limits.minBytesPerSecond * speedUp,
};

test.each([false, true])('a download at the documented rate is served (TLS: %s)', async (hasTls) => {
  const reference = await readFile(new URL('../../../docs/reference/s3.md', import.meta.url), 'utf8');
  const documentedKiB = Number(/\| slow downloads \|[^|]*? below (\d+) KiB\/s/.exec(reference)?.[1]);
  const tls = hasTls ? testCertificate : undefined;
  await using s3Api = await startTestS3Api({ limits, tls });
  const body = bodyOf(Buffer.alloc(12 * MiB, 'a'));
  await s3Api.storage.store.put('bucket', 'key', { body, headers: { metadata: {} } });

  const address = { host: '127.0.0.1', port: s3Api.server.address.port };
  const socket = tls ? connectTls({ ...address, ca: tls.cert, servername: 'localhost' }) : connect(address);
  onTestFinished(() => void socket.destroy());
  await once(socket, tls ? 'secureConnect' : 'connect');
  const { headers } = s3Api.sign({ method: 'GET', target: '/bucket/key' });
  socket.write(['GET /bucket/key HTTP/1.1', ...headers.map((header) => header.join(': ')), '', ''].join('\r\n'));
  const beganAtMs = systemClock.monotonicMs();
  const dueBytes = () => (documentedKiB * KiB * speedUp * (systemClock.monotonicMs() - beganAtMs)) / 1000;
  for (let readBytes = 0; s3Api.records.length === 0; await systemClock.sleep(5))
    while (readBytes < dueBytes() && socket.read(4 * KiB) !== null) readBytes += 4 * KiB;
  expect(s3Api.records).toMatchObject([{ status: 200, error: undefined }]);
});
