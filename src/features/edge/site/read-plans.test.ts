import { expect, test } from 'vitest';
import { KiB, MiB } from '../../../base/units.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import type { VersionRecord } from '../../../store/catalog/records/version.ts';
import { contentOfPass, makePass, planForEdge } from './read-plans.ts';

test('a pass counts for two hours, and only at the site that has made it', () => {
  const siteAt = (minutes: number, dataKey = new Uint8Array(32)) => ({
    dataKey,
    clock: { wallMs: () => minutes * 60_000 },
  });
  const bucket = '0123456789abcdef' as BucketId;
  const pass = makePass(siteAt(1000), bucket, { classId: 3, blocks: [] });
  const sites = [siteAt(999), siteAt(1119), siteAt(1121), siteAt(0), siteAt(1000, new Uint8Array(32).fill(1))];
  expect(sites.map((site) => contentOfPass(site, bucket, pass)?.classId)).toEqual([
    3,
    3,
    undefined,
    undefined,
    undefined,
  ]);
});

test('the plan for a range of an encrypted object stays small with 10,000 parts', () => {
  const partNumbers = Array.from({ length: 10_000 }, (_, at) => at + 1);
  const version = {
    classId: 0,
    blocks: [],
    bytes: 80_000 * MiB,
    partBytes: partNumbers.map(() => 8 * MiB),
    encryption: { kind: 'sse-s3', partNumbers },
  } as unknown as VersionRecord;
  const signer = { dataKey: new Uint8Array(32), clock: { wallMs: () => 0 } };
  const download = { bucket: '0123456789abcdef' as BucketId, bucketName: 'models', version };
  const plan = planForEdge(signer, { ...download, from: 8_004 * MiB, to: 8_016 * MiB });
  expect(JSON.stringify(plan).length).toBeLessThan(2 * KiB);
  expect(plan).toMatchObject({ from: 4 * MiB, to: 16 * MiB, version: { encryption: { partNumbers: [1_001, 1_002] } } });
});
