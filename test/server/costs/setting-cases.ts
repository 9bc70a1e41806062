/** The S3 operations on buckets, and on the settings of buckets and objects. */
import { operations } from '../../../src/api/s3/operations/operations.ts';
import { memoize } from '../../../src/base/collections/memoize.ts';
import { KiB } from '../../../src/base/units.ts';
import { maxData, maxNoteBytes } from '../../../src/contracts/checkpoints/provenance.ts';
import {
  askMany,
  deepFolder,
  deepKey,
  deepRule,
  largestXml,
  putDeepRule,
  ruleCount,
  times,
} from '../../support/costly/inputs.ts';
import { sized } from '../../support/size.ts';
import type { Case } from './case.ts';
import { hubBucket, largestRepository, refName } from './hub-repositories.ts';
import { askS3, type Details, s3Case } from './s3-case.ts';
import { lockableHuge, newBucket, newName, type World } from './world.ts';

type Setting = Pick<Details, 'status' | 'headers'> & {
  readonly document: (path: string, world: World) => string | Promise<string>;
  /** Creates the bucket or object that gets the setting. */
  readonly place?: (world: World) => Promise<string>;
  /** The operations besides `GetNAME` that run after `PutNAME`. */
  readonly others?: readonly string[];
};

function settingCases(name: string, { document, place = newBucket, others = [], ...details }: Setting): Case[] {
  const put = async (world: World) => {
    const path = await place(world);
    return { ...details, path, body: await document(path, world) };
  };
  const stored = memoize(async (world: World) => {
    const request = await put(world);
    await askS3(world, `Put${name}`, { ...request, body: request.body.replaceAll('&#32;', '') });
    return { path: request.path };
  });
  return [s3Case(`Put${name}`, put), ...[`Get${name}`, ...others].map((each) => s3Case(each, stored))];
}

function xml(root: string, content: string, bytes?: number) {
  return () => largestXml(root, content, bytes);
}

function tags(count: number): string {
  const tag = (at: number) => `<Tag><Key>${`${at}`.padEnd(128, 'k')}</Key><Value>${'v'.repeat(256)}</Value></Tag>`;
  return times(count, tag).join('');
}

function policy(path: string): string {
  const Resource = times(400, (at) => `arn:aws:s3:::${path.slice(1)}/*d/*d/*?d/*${at}`);
  const Statement = { Effect: 'Deny', Principal: '*', Action: 's3:*', Resource };
  return JSON.stringify({ Statement }).padEnd(20 * KiB);
}

async function acl(path: string, { tenant }: World): Promise<string> {
  const current = await tenant.ask({ method: 'GET', path, query: { acl: '' } });
  return largestXml('AccessControlPolicy', /<Owner>.*<\/AccessControlList>/s.exec(current)?.[0] ?? '');
}

const corsRule = (at: number) =>
  `<CORSRule><AllowedOrigin>https://*.${at}.example</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>`;

const lifecycleRule = (at: number) =>
  `<Rule><ID>${at}</ID><Status>Enabled</Status><Prefix>${'d/'.repeat(16)}${at}</Prefix>
  <Expiration><Days>9</Days></Expiration></Rule>`;

const notificationRule = (at: number) =>
  `<QueueConfiguration><Queue>arn:aws:sqs:::webhook/hook</Queue><Event>s3:ObjectCreated:*</Event><Filter><S3Key>
  <FilterRule><Name>prefix</Name><Value>${'d/'.repeat(240)}${at}/</Value></FilterRule>
  </S3Key></Filter></QueueConfiguration>`;

const encryptionRule = `<Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>
  </ApplyServerSideEncryptionByDefault></Rule>`;

const settings: Readonly<Record<string, Setting>> = {
  BucketVersioning: { document: xml('VersioningConfiguration', '<Status>Enabled</Status>') },
  BucketTagging: {
    document: xml('Tagging', `<TagSet>${tags(50)}</TagSet>`),
    status: 204,
    others: ['DeleteBucketTagging'],
  },
  BucketPolicy: { document: policy, status: 204, others: ['GetBucketPolicyStatus', 'DeleteBucketPolicy'] },
  BucketCors: {
    document: xml('CORSConfiguration', times(100, corsRule).join(''), 20 * KiB),
    others: ['DeleteBucketCors'],
  },
  BucketAcl: { document: acl },
  PublicAccessBlock: {
    document: xml('PublicAccessBlockConfiguration', '<BlockPublicAcls>true</BlockPublicAcls>', 20 * KiB),
    others: ['DeletePublicAccessBlock'],
  },
  BucketOwnershipControls: {
    document: xml('OwnershipControls', '<Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>'),
    others: ['DeleteBucketOwnershipControls'],
  },
  BucketEncryption: {
    document: xml('ServerSideEncryptionConfiguration', encryptionRule),
    others: ['DeleteBucketEncryption'],
  },
  BucketLifecycleConfiguration: {
    document: xml('LifecycleConfiguration', times(1000, lifecycleRule).join('')),
    others: ['DeleteBucketLifecycle'],
  },
  BucketNotificationConfiguration: {
    document: xml('NotificationConfiguration', times(100, notificationRule).join('')),
    headers: { 'x-amz-skip-destination-validation': 'true' },
  },
  ObjectLockConfiguration: {
    document: xml('ObjectLockConfiguration', '<ObjectLockEnabled>Enabled</ObjectLockEnabled>'),
    place: (world) => newBucket(world, { 'x-amz-bucket-object-lock-enabled': 'true' }),
  },
  ObjectRetention: {
    document: xml('Retention', '<Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate>'),
    place: lockableHuge,
  },
  ObjectLegalHold: { document: xml('LegalHold', '<Status>ON</Status>'), place: lockableHuge },
  ObjectTagging: {
    document: xml('Tagging', `<TagSet>${tags(10)}</TagSet>`),
    place: lockableHuge,
    others: ['DeleteObjectTagging'],
  },
  ObjectAcl: { document: acl, place: lockableHuge },
};

const bucketCount = sized({ sample: 100, full: 1000 });

export const bucketCases: readonly Case[] = [
  ...Object.entries(settings).flatMap(([name, setting]) => settingCases(name, setting)),
  s3Case('CreateBucket', () => ({
    path: `/${newName()}`,
    body: largestXml('CreateBucketConfiguration', `<Tags>${tags(50)}</Tags>`),
  })),
  s3Case('DeleteBucket', async (world) => ({ path: await newBucket(world) })),
  s3Case('DeleteBucket', () => ({ status: 409 }), 'that is not empty'),
  s3Case('ListBuckets', async ({ tenant }) => {
    await askMany(tenant, bucketCount, () => ({ method: 'PUT', path: `/${newName().padEnd(63, 'x')}` }));
    return { contains: ['<Bucket>', bucketCount] };
  }),
  s3Case('HeadBucket'),
  s3Case('GetBucketLocation'),
  s3Case('GetBucketLogging'),
  s3Case('GetBucketAccelerateConfiguration'),
  s3Case('GetBucketRequestPayment'),
  s3Case('GetBucketReplication', () => ({ status: 404 })),
  s3Case('GetBucketWebsite', () => ({ status: 404 })),
];

/** A document costs its time and memory before it is refused. These cases follow from the table alone. */
export const wrongDocumentCases: readonly Case[] = operations
  .filter(({ body }) => body === 'document')
  .map(({ name, when }) => {
    const describe = async ({ tenant, bucket }: World) => ({
      query: when?.query?.uploadId ? { uploadId: await tenant.createUpload(`/${bucket}/a-huge`) } : {},
      body: largestXml('Wrong', `<Element>${'x'.repeat(22)}</Element>`.repeat(99_999)),
      status: 400,
    });
    return s3Case(name, describe, 'with a wrong document');
  });

const withRules = memoize(async ({ tenant, bucket }: World) => {
  for (let number = 0; number < ruleCount; number++) await tenant.ask(putDeepRule(bucket, number));
});

function ruleCase(operation: string, details: Details, variant?: string): Case {
  return s3Case(operation, (world) => withRules(world).then(() => details), variant);
}

const committedSteps = 100;

/** The deep keys are empty objects, and a checkpoint must have some bytes. */
function fillStep({ tenant, bucket }: World, step: number): Promise<string> {
  return tenant.ask({ method: 'PUT', path: `/${bucket}/${deepKey(step)}`, body: 'x' });
}

const withCommits = memoize(async (world: World) => {
  for (let step = 0; step < committedSteps; step++) {
    await fillStep(world, step);
    const query = { prefix: `${deepFolder}step-${step}/`, step: String(step) };
    await askS3(world, 'CommitCopysetCheckpoint', { query });
  }
});

function runCase(query: Details['query'], count: number, variant: string): Case {
  const details: Details = { query: { prefix: deepFolder, ...query }, contains: ['"step"', count] };
  return s3Case('ListCopysetCheckpoints', (world) => withCommits(world).then(() => details), variant);
}

export const ruleCases: readonly Case[] = [
  s3Case('CommitCopysetCheckpoint', async (world) => {
    await fillStep(world, 0);
    return { query: { prefix: deepFolder, step: '1' }, contains: ['"intact"', 1] };
  }),
  s3Case(
    'CommitCopysetCheckpoint',
    async (world) => {
      await largestRepository(world);
      const path = await newBucket(world);
      await world.tenant.ask({ method: 'PUT', path: `${path}/1.pt`, body: 'x' });
      // Another case deletes the first tag.
      const data = JSON.stringify(times(maxData, (at) => `hf://team/largest@${refName('tag', at + 1)}`));
      const notes = JSON.stringify({ a: '"'.repeat(maxNoteBytes - 1) });
      const query = { prefix: '1.pt', step: '1', data, notes, hub: (await hubBucket(world)).slice(1) };
      return { path, query, contains: ['"present"', 1] };
    },
    'with the most data and notes',
  ),
  ruleCase('PutCopysetCheckpointRule', { body: JSON.stringify({ ...deepRule(1), keep: 2 }).padEnd(8 * KiB) }),
  ruleCase('GetCopysetCheckpointRules', { contains: ['"pattern"', ruleCount] }),
  ruleCase('ListCopysetCheckpoints', {}),
  runCase({}, committedSteps, 'of one run'),
  runCase({ view: 'latest' }, 1, 'for the latest one'),
  ruleCase('DeleteCopysetCheckpointRule', { query: { pattern: deepRule(1).pattern }, status: 200 }),
];
