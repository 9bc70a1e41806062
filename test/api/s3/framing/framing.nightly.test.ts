import { test } from 'vitest';
import { startTestS3Api } from '../../../support/s3-api.ts';
import { sized } from '../../../support/size.ts';
import { testCertificate } from '../../../support/test-certificate.ts';
import { checkServer, checkStages } from './check-framing.ts';

const firstSeed = Number(process.env.TEST_PROPERTY_SEED ?? 0);
const rounds = sized({ sample: 1, full: 30 });
const timeout = rounds * 300_000;

test('random uploads are decoded alike, however they are split and paused', { timeout }, async () => {
  for (let count = 0; count < rounds * 3000; count++) await checkStages(firstSeed + count);
});

test.for(['TLS', 'TCP'])('the server stores exactly the valid uploads over %s', { timeout }, async (protocol) => {
  const tls = protocol === 'TLS' ? testCertificate : undefined;
  for (let round = 0; round < rounds; round++) {
    await using s3Api = await startTestS3Api({ tls });
    for (let count = 0; count < 150; count++) await checkServer(firstSeed + round * 150 + count, s3Api, tls?.cert);
  }
});
