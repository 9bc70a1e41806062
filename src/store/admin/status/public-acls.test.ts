import { expect, test } from 'vitest';
import { remedyByHand } from '../../../../test/support/advice.ts';
import { startTestS3Api } from '../../../../test/support/s3-api.ts';
import type { Host } from '../feature.ts';
import { reportPublicAcls } from './public-acls.ts';

test.each([true, false])('a bucket without a block is reported until IgnorePublicAcls is %s', async (value) => {
  await using api = await startTestS3Api();
  const status = () => reportPublicAcls({ storage: api.storage } as unknown as Host).report([], {});
  await api.put('/new', '');
  // Earlier releases created their buckets like this.
  await api.delete('/bucket?publicAccessBlock');
  const block = `<IgnorePublicAcls>${value}</IgnorePublicAcls>`;
  const choose = () =>
    api.put('/bucket?publicAccessBlock', `<PublicAccessBlockConfiguration>${block}</PublicAccessBlockConfiguration>`);
  const { about, message } = await remedyByHand('bucket.public_acls', status, choose);
  expect(about).toEqual({ buckets: ['bucket'] });
  expect(message).toContain('--bucket bucket --public-access-block-configuration IgnorePublicAcls=true');
});
