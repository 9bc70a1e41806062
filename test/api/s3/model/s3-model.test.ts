/** Compares the answers of the server with those of a model of S3. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { sized } from '../../../support/size.ts';
import { ServerValue, ServerValues } from './answer.ts';
import { checkSequences, reporter, tell } from './check-sequences.ts';
import { sequences } from './operations.ts';
import { runSequence } from './run-sequence.ts';

const file = 'test/api/s3/model/s3-model.test.ts';

const count = sized({ sample: 40, full: 5_000 });

/** These results show that the test is meaningful. The seed is fixed, and the sample misses a few of them. */
const mustHappen = [
  'complete 200',
  'complete 400 EntityTooSmall',
  'complete 400 InvalidPart',
  'complete 400 InvalidPartOrder',
  'complete 404 NoSuchUpload',
  'complete 412 PreconditionFailed',
  'copy 200',
  'copy 400 InvalidRequest',
  'copy 404 NoSuchVersion',
  'copy 412 PreconditionFailed',
  'copyPart 200',
  'copyPart 400 InvalidArgument',
  'delete 204',
  'delete 403 AccessDenied',
  'delete 412 PreconditionFailed',
  'deleteBucket 204',
  'deleteBucket 409 BucketNotEmpty',
  'deleteBucket 409 InvalidBucketState',
  'deleteObjects 200',
  'get 206',
  'get 304',
  'get 405 MethodNotAllowed',
  'get 412 PreconditionFailed',
  'get 416 InvalidPartNumber',
  'get 416 InvalidRange',
  'put 200',
  'put 400 BadDigest',
  'put 412 PreconditionFailed',
  'putLegalHold 200',
  'putRetention 200',
  'putRetention 403 AccessDenied',
  'putTags 200',
];

test(`${count} random sequences of S3 operations have the same results as the model`, async () => {
  const outcomes = await checkSequences(count, file);
  tell(count, outcomes);
  const missing = mustHappen.filter((outcome) => !outcomes.has(outcome));
  expect(mustHappen.length - missing.length, `missing: ${missing.join(', ')}`).toBeGreaterThanOrEqual(
    sized({ sample: 24, full: mustHappen.length }),
  );
});

const settings = {
  copies: 3,
  blockBytes: 16 * 1024,
  md5Etags: true,
  hasQuota: false,
  hasLifecycle: false,
  hasEvents: false,
};
const dress = { colour: undefined, type: undefined, tags: undefined };

test('copying parts into an upload with checksums works as in the model', async () => {
  const parts = ([1, 2] as const).map(
    (number) => ({ kind: 'putPart', upload: 0, number, content: 'part', checksum: 'right' }) as const,
  );
  const completed = { kind: 'complete', upload: 0, choice: 'all', condition: {} } as const;
  const copied = { kind: 'copyPart', upload: 0, number: 1, range: undefined, source: {} } as const;
  await runSequence(
    [
      { kind: 'createBucket', bucket: 'alpha', settings },
      { kind: 'createUpload', bucket: 'alpha', key: 'a', dress, hasChecksum: true },
      ...parts,
      completed,
      { kind: 'createUpload', bucket: 'alpha', key: 'a/', dress, hasChecksum: true },
      { ...copied, from: { bucket: 'alpha', key: 'a', version: undefined } },
      { kind: 'listParts', upload: 0, limit: 2 },
      completed,
    ],
    new Map(),
  );
});

test('a failing sequence is shortened and printed with its steps and how to repeat it', async () => {
  const property = fc.property(sequences, async (sequence) => sequence.every(({ kind }) => kind !== 'abort'));
  const text = await fc.assert(property, { numRuns: 200, seed: 3, plugins: [reporter(file)] }).catch(String);
  expect(text).toMatch(/^ {2}\d\. abort \{"upload":0\}$/m);
  expect(text).toMatch(new RegExp(`^replay it with: COPYSET_SEED=3 COPYSET_PATH=[\\d:]+ npx vitest run ${file}$`, 'm'));
});

test('a different response ends the sequence, with the step and the difference', async () => {
  const unknown = { kind: 'putVersioning', bucket: 'alpha', status: 'Off' } as unknown as Parameters<
    typeof runSequence
  >[0][0];
  const sequence = [{ kind: 'createBucket', bucket: 'alpha', settings } as const, unknown];
  await expect(runSequence(sequence, new Map())).rejects.toThrow(
    /step 2: putVersioning alpha.*\n.*\/status: expected 200, got 400/,
  );
});

test('values that the server creates must be unique, and must not change', () => {
  const made = new ServerValues();
  const [one, other] = [new ServerValue('one', /^\d$/), new ServerValue('other', /^\d$/)];
  expect(made.difference({ id: one }, { id: 'x' })).toContain('/id: expected one');
  expect(made.difference({ id: one }, { id: '1' })).toBeUndefined();
  expect(made.difference({ id: one }, { id: '2' })).toBe('/id: expected one (1), got "2"');
  expect(made.difference({ id: other }, { id: '1' })).toContain('/id: expected other');
  expect(made.difference({ ids: [1] }, { ids: [1, 2] })).toBe('/ids/1: expected nothing, got 2');
});
