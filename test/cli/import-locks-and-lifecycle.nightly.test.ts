/** Imports object lock and lifecycle rules that `mc` has set in a real MinIO. */

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { seededRandom } from '../../src/base/random.ts';
import { MiB } from '../../src/base/units.ts';
import { isImportRecord } from '../../src/cli/client/import/import-record.ts';
import type { S3Client } from '../../src/clients/s3/client.ts';
import { openS3Client } from '../../src/clients/s3/open-s3-client.ts';
import {
  type RunningS3Service,
  minio as service,
  serviceKey,
  startS3Service,
} from '../../tools/engines/s3-services.ts';
import { describeClient, output } from '../api/s3/stock-clients/support/presence.ts';
import { programsOf } from '../project/deploy/conda.ts';
import { CommandSandbox } from '../support/command-sandbox.ts';
import { putInParts } from '../support/put-in-parts.ts';
import { runWithText } from '../support/run-command.ts';

const { accessKeyId, secretAccessKey } = serviceKey;
const [ofServer, ofClient] = [
  await programsOf('minio', [service.condaPackage]),
  await programsOf('minio-client', ['minio-client']),
];
const programs =
  'missing' in ofServer ? ofServer : 'missing' in ofClient ? ofClient : { ...ofServer, client: ofClient.bin };

describeClient('MinIO', programs, ({ bin, client }) => {
  let server: RunningS3Service;
  let minio: S3Client;
  let box: CommandSandbox;

  beforeAll(async () => {
    const withKms = ['env', `MINIO_KMS_SECRET_KEY=key:${Buffer.alloc(32, 1).toString('base64')}`];
    server = await startS3Service(
      { ...service, configure: async (at) => [...withKms, ...(await service.configure(at))] },
      bin,
    );
    const { endpoint } = server;
    minio = openS3Client({ endpoint, credentials: serviceKey, clock: systemClock, random: seededRandom(1) });
  });

  afterAll(async () => {
    minio.close();
    await server.stop();
  });

  beforeEach(async () => {
    box = await CommandSandbox.start();
    await box.writeFiles({ key: `aws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n` });
  });

  afterEach(() => box[Symbol.asyncDispose]());

  const mc = (line: string, { endpoint } = server) =>
    output(join(client, 'mc'), ['--config-dir', box.path('mc'), ...line.split(' ')], {
      PATH: process.env.PATH,
      HOME: server.folder,
      MC_HOST_m: endpoint.replace('://', `://${accessKeyId}:${secretAccessKey}@`),
    });
  const endsOf = (side: string) => [`--${side}-endpoint`, server.endpoint, `--${side}-credentials`, box.path('key')];
  const importOf = (bucket: string) => ['import', `s3://${bucket}`, `s3://${bucket}`, ...endsOf('from')];

  test('every version gets exactly its lock, the dry run says so, and an export takes the locks back', async () => {
    const bucket = 'locked';
    const at = (key: string) => ({ bucket, key });
    const until = (mode: 'GOVERNANCE' | 'COMPLIANCE', year: number) => ({
      retention: { mode, untilMs: Date.UTC(year) },
    });
    await mc('mb --with-lock m/locked');
    for (const key of ['free', 'held', 'released', 'versions', 'versions']) await minio.put(at(key), Buffer.from(key));
    await minio.put(at('encrypted'), Buffer.from('Its ETag is not its MD5.'), { encryption: 'aws:kms' });
    await putInParts(minio, at('parts'), { content: seededRandom(1).bytes(11 * MiB + 1) });
    await mc('legalhold set m/locked/held');
    for (const step of ['retention set governance 1d', 'retention clear', 'legalhold set', 'legalhold clear'])
      await mc(`${step} m/locked/released`);
    await minio.addLock(at('versions'), until('COMPLIANCE', 2080));
    await minio.delete(at('versions'));
    await minio.addLock(at('parts'), { ...until('COMPLIANCE', 2070), hasLegalHold: true });
    await minio.addLock(at('encrypted'), until('GOVERNANCE', 2060));
    await mc('retention set --default compliance 30d m/locked');

    const counts = { compliance: 2, governance: 1, legalHold: 2, retainedUntil: '2080-01-01T00:00:00.000Z' };
    const preview = await box.run(...importOf(bucket), '--dry-run');
    expect(preview).toMatchObject({ code: 0, last: counts });
    expect(preview.lines).toContainEqual({ state: 'legalHold', object: 's3://locked/held' });
    expect((await runWithText([...importOf(bucket), '--dry-run'], box.environment)).out).toMatch(
      /2 versions with compliance retention.*the last ends 2080-01-01.*s3:\/\/locked\/parts/,
    );
    await expect(box.client.headBucket(bucket)).rejects.toMatchObject({ code: 'not_found' });
    expect(await box.run(...importOf(bucket))).toMatchObject({ code: 0, last: counts });
    expect(await locksIn(box.client, bucket)).toEqual(await locksIn(minio, bucket));
    expect(await box.client.getBucketSetting(bucket, 'object-lock')).toMatch(/COMPLIANCE.*<Days>30</);

    // Both buckets have a default retention now, which must not replace that of a new version.
    await minio.put(at('default'), Buffer.from('default'));
    await minio.put(at('own'), Buffer.from('own'), { lock: until('GOVERNANCE', 2050), md5: md5Of('own') });
    const last = { copied: 2, compliance: 1, governance: 1, otherLock: 0, settings: [] };
    expect(await box.run(...importOf(bucket))).toMatchObject({ code: 0, last });
    expect(await locksIn(box.client, bucket)).toEqual(await locksIn(minio, bucket));

    // A copy gets the target's default unless the source has given that up, too.
    await mc('retention clear --default m/locked');
    await minio.put(at('scratch'), Buffer.from('scratch'));
    expect((await box.run(...importOf(bucket), '--dry-run')).last).toMatchObject({ copied: 1, compliance: 0 });
    await mc('retention set --default compliance 30d m/locked');
    expect((await box.run(...importOf(bucket), '--dry-run')).last).toMatchObject({ copied: 1, compliance: 1 });
    await mc('retention clear --default m/locked');
    await box.run(...importOf(bucket));
    expect(await locksIn(box.client, bucket)).toEqual(await locksIn(minio, bucket));

    await mc('mb --with-lock m/returned');
    expect((await box.run('export', 's3://locked', 's3://returned', ...endsOf('to'))).code).toBe(0);
    expect(await locksIn(minio, 'returned')).toEqual(await locksIn(minio, bucket));
  });

  test('lifecycle rules keep their expiry, and the report names the other actions', async () => {
    const tier = await startS3Service(service, bin);
    onTestFinished(() => tier.stop());
    await mc('mb m/cold', tier);
    await mc('mb --with-versioning m/aging');
    const key = `--access-key ${accessKeyId} --secret-key ${secretAccessKey}`;
    await mc(`ilm tier add minio m COLD --endpoint ${tier.endpoint} ${key} --bucket cold`);
    const transition = '<Transition><Days>3</Days><StorageClass>COLD</StorageClass></Transition>';
    const rules = {
      both: `${transition}<Expiration><Days>90</Days></Expiration>`,
      moves: transition,
      old:
        '<NoncurrentVersionTransition><NoncurrentDays>2</NoncurrentDays><StorageClass>COLD</StorageClass>' +
        '</NoncurrentVersionTransition>' +
        '<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>',
      all: '<Expiration><Days>5</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>',
      many:
        '<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays>' +
        '<NewerNoncurrentVersions>200</NewerNoncurrentVersions></NoncurrentVersionExpiration>',
      markers: '<DelMarkerExpiration><Days>4</Days></DelMarkerExpiration>',
    };
    const elements = Object.entries(rules).map(
      ([id, actions]) =>
        `<Rule><ID>${id}</ID><Status>Enabled</Status><Filter><Prefix> ${id}&amp;/</Prefix></Filter>${actions}</Rule>`,
    );
    await minio.putBucketSetting(
      'aging',
      'lifecycle',
      `<LifecycleConfiguration>${elements.join('')}</LifecycleConfiguration>`,
    );
    const reason =
      'Copyset has no such actions: ExpiredObjectAllVersions in rule all, ' +
      'NoncurrentVersionExpiration that keeps more than 100 versions in rule many, ' +
      'DelMarkerExpiration in rule markers';
    const moves =
      'Transition to COLD in rule both, Transition to COLD in rule moves, NoncurrentVersionTransition to COLD in ' +
      'rule old: the bucket has no cold placement';
    const leftOut = [
      { setting: 'lifecycle transitions', result: 'not copied', reason: expect.stringContaining(moves) },
      { setting: 'lifecycle actions', result: 'not copied', reason },
    ];
    expect((await box.run(...importOf('aging'))).last.settings).toEqual([
      { setting: 'lifecycle rules', result: 'copied' },
      ...leftOut,
    ]);
    const stored = (await box.client.getBucketSetting('aging', 'lifecycle')) ?? '';
    expect([...stored.matchAll(/<Prefix>(.*?)<.*?<(\w*Days)>(\d+)/g)].map((found) => found.slice(1))).toEqual([
      [' both&amp;/', 'Days', '90'],
      [' old&amp;/', 'NoncurrentDays', '7'],
      [' all&amp;/', 'Days', '5'],
    ]);
    expect((await box.run(...importOf('aging'))).last.settings).toEqual(leftOut);

    const original = await minio.getBucketSetting('aging', 'lifecycle');
    await box.run('export', 's3://aging', 's3://aging', '--overwrite', ...endsOf('to'));
    expect(await minio.getBucketSetting('aging', 'lifecycle')).toBe(original);
  });

  test('an export to a bucket with SSE-KMS arrives, and is recognized by the next one', async () => {
    await mc('mb m/sealed');
    await mc('encrypt set sse-kms key m/sealed');
    const content = Buffer.from(seededRandom(1).bytes(11 * MiB + 1));
    await box.putObjects({ small: 'small' });
    await putInParts(box.client, box.object('large'), { content });
    const run = () => box.run('export', box.url(), 's3://sealed', ...endsOf('to'));
    expect(await run()).toMatchObject({ code: 0, last: { copied: 2 } });
    const small = await minio.head({ bucket: 'sealed', key: 'small' });
    expect([small.encryption, small.etag === md5Of('small')]).toEqual(['aws:kms', false]);
    expect(content.equals(await minio.getBytes({ bucket: 'sealed', key: 'large' }, { maxBytes: 12 * MiB }))).toBe(true);
    expect(await run()).toMatchObject({ code: 0, last: { unchanged: 2 } });
  });
});

function md5Of(text: string): string {
  return createHash('md5').update(text).digest('hex');
}

async function locksIn(client: S3Client, bucket: string) {
  const versions = (await Array.fromAsync(client.listVersions(bucket))).flatMap(({ objects }) => objects);
  const lockOf = async ({ key, versionId }: (typeof versions)[number]) => {
    const { retention, hasLegalHold = false } = await client.getLock({ bucket, key }, { versionId });
    return { key, retention, hasLegalHold };
  };
  return await Promise.all(
    versions.filter(({ key, isDeleteMarker }) => !isDeleteMarker && !isImportRecord(key)).map(lockOf),
  );
}
