import { test } from 'vitest';
import { startTestS3Api } from '../../../support/s3-api.ts';
import { testCertificate } from '../../../support/test-certificate.ts';
import { checkServer, checkStages } from './check-framing.ts';

test('random uploads are decoded alike, however they are split and paused', async () => {
  for (let seed = 0; seed < 100; seed++) await checkStages(seed);
});

test('random uploads over TLS are stored if they are valid, and only then', async () => {
  await using s3Api = await startTestS3Api({ tls: testCertificate });
  for (let seed = 0; seed < 10; seed++) await checkServer(seed, s3Api, testCertificate.cert);
});
