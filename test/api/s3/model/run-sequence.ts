/** Runs a sequence on a new store and on the model, and stops at the first difference. */

import { type BucketSettings, createBucketWith } from '../../../support/bucket-settings.ts';
import { passesOf } from '../../../support/lifecycle.ts';
import type { MemoryStorage } from '../../../support/memory-storage.ts';
import { startTestS3Api } from '../../../support/s3-api.ts';
import { type Answer, ServerValues, type Tree } from './answer.ts';
import { bucketNames, keys } from './names.ts';
import type { Kind, Op } from './operations.ts';
import { apply } from './reference/apply.ts';
import { State } from './reference/state.ts';
import { readAnswer } from './wire/read-response.ts';
import { type Before, requestOf } from './wire/requests.ts';
import { Session } from './wire/session.ts';
import { isListing, walkPages } from './wire/walk-pages.ts';

/** How often each operation had each result, such as `put 200` or `get 404 NoSuchKey`. */
export type Outcomes = Map<string, number>;

/** Throws an error with the step and the difference. */
export async function runSequence(sequence: readonly Op[], outcomes: Outcomes): Promise<void> {
  await using s3Api = await startTestS3Api();
  const session = new Session(s3Api);
  const before: Before = { state: new State(), made: new ServerValues() };
  // All buckets get the same block size, because the ETags of large parts depend on it.
  const blockBytes = sequence.find((op) => op.kind === 'createBucket')?.settings.blockBytes ?? 0;
  try {
    for (const [at, op] of sequence.entries()) {
      const createsBucket = op.kind === 'createBucket' && before.state.bucket(op.bucket) === undefined;
      await step(op, { session, before, outcomes, name: `step ${at + 1}` });
      if (createsBucket) await recreateWithSettings(s3Api.storage, op.bucket, { ...op.settings, blockBytes });
      if (op.kind === 'deleteObjects' && op.isQuiet)
        await step(allVersions(op.bucket), { session, before, outcomes, name: `after step ${at + 1}` });
    }
    await passesOf(s3Api.storage.context).round();
    for (const op of closing(before.state)) await step(op, { session, before, outcomes, name: 'at the end' });
  } finally {
    session.end();
  }
}

/** S3 has no request for these settings, so the new, empty bucket is replaced by one that has them. */
async function recreateWithSettings(storage: MemoryStorage, bucket: string, settings: BucketSettings): Promise<void> {
  await storage.store.deleteBucket(bucket);
  await createBucketWith(storage, bucket, settings);
}

type Step = { readonly session: Session; readonly before: Before; readonly outcomes: Outcomes; readonly name: string };

async function step(op: Op, { session, before, outcomes, name }: Step): Promise<void> {
  const seen = await ask(op, session, before);
  const expected = apply(before.state, op);
  const difference = before.made.difference(expected as Tree, visible(seen, expected) as Tree);
  if (difference !== undefined)
    throw new Error(`${name}: ${describe(op)}\n  ${difference}\n  answer: ${JSON.stringify(seen)}`);
  const outcome = [op.kind, seen.status, ...(seen.code === undefined ? [] : [seen.code])].join(' ');
  outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1);
}

/** The response to a HEAD request has no document and therefore no error code. */
function visible(seen: Answer, expected: Answer): Answer {
  const isSilent = seen.status >= 400 && seen.code === undefined && seen.status === expected.status;
  return isSilent ? { ...seen, code: expected.code } : seen;
}

async function ask(op: Op, session: Session, before: Before): Promise<Answer> {
  if (isListing(op)) return walkPages(op, session, before);
  return readAnswer(op.kind, await session.ask(requestOf(op, before)));
}

const roll = { prefix: '', delimiter: '', after: '', limit: 2, url: true } as const;

/** In quiet mode, the response does not contain the ids of new delete markers; a listing does. */
function allVersions(bucket: string): Op<'listVersions'> {
  return { kind: 'listVersions', bucket, ...roll };
}

/** At the end, reads everything that exists. */
function* closing(state: State): Generator<Op> {
  for (const bucket of bucketNames) {
    for (const form of [1, 2] as const) yield { kind: 'list', bucket, form, ...roll };
    yield allVersions(bucket);
    yield { kind: 'listUploads', bucket, ...roll };
    yield { kind: 'getVersioning', bucket };
    for (const key of keys) {
      const place = { bucket, key };
      const picks = state.picksOf(place);
      for (const version of picks.length === 0 ? [] : [undefined, ...picks]) {
        for (const method of ['GET', 'HEAD'] as const) {
          yield {
            kind: 'get',
            method,
            ...place,
            version,
            range: undefined,
            part: undefined,
            condition: {},
            showsChecksum: true,
          };
        }
        yield { kind: 'getTags', ...place, version };
      }
    }
  }
  for (const upload of state.uploads.keys()) yield { kind: 'listParts', upload, limit: 2 };
}

/** For example `put alpha/a {"content":"word"}`; missing values are omitted. */
export function describe(op: Op): string {
  const { kind, bucket, key, ...rest } = op as Op & {
    readonly kind: Kind;
    readonly bucket?: string;
    readonly key?: string;
  };
  const place = bucket === undefined ? '' : ` ${bucket}${key === undefined ? '' : `/${key}`}`;
  return `${kind}${place} ${JSON.stringify(rest)}`;
}
