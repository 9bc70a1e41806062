/** Interrupts a change at each of its calls of the store, with a failure or with another change. */

import { expect } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { CopysetError, throwIfBug } from '../../../src/base/errors.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { commit } from '../../../src/features/hub/changes/commit.ts';
import type { FileChange } from '../../../src/features/hub/changes/file-changes.ts';
import { createRepository, readAgain, type Writer } from '../../../src/features/hub/changes/repository.ts';
import { bodyOf } from '../../../src/features/hub/hub-bucket.ts';
import { storeIncoming } from '../../../src/features/hub/incoming.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { model } from './read-requests.ts';
import { bucketOf, cleanUp, leftoversIn, setFormatLevel, visibleCommits } from './stored-state.ts';
import { pointerOf } from './uploader.ts';

/** With a low limit, even the few files of these tests are shared. */
type Limit = { readonly maxCopiedFiles?: number };

export const layouts: readonly [string, Limit][] = [
  ['copied files', {}],
  ['shared files', { maxCopiedFiles: 1 }],
];

export function writerOf(store: ObjectStore, limit: Limit, signal?: AbortSignal): Writer & Limit {
  const permissions = { may: async () => true, require: async () => undefined };
  return { bucket: bucketOf(store, signal), clock: systemClock, random: systemRandom, ...permissions, ...limit };
}

export const small = (path: string, text: string): FileChange => ({ kind: 'small', path, content: Buffer.from(text) });

export async function large(writer: Writer, path: string, text: string): Promise<FileChange> {
  const { oid: sha256, size } = pointerOf(text);
  await storeIncoming(writer, model, { sha256, size }, bodyOf(Buffer.from(text)).buffers);
  return { kind: 'large', path, sha256, size };
}

export async function commitTo(writer: Writer & Limit, ...changes: FileChange[]): Promise<string> {
  const { maxCopiedFiles = 100 } = writer;
  return await commit(writer, await readAgain(writer.bucket, model), {
    branch: 'main',
    title: 'Upload',
    changes,
    maxCopiedFiles,
  });
}

export const before = { kept: 'kept', replaced: 'old', deleted: 'deleted' };
export const after = { kept: 'kept', replaced: 'new', weights: 'large' };

export async function upload(writer: Writer): Promise<void> {
  const deletion = { kind: 'deletion', of: 'file', path: 'deleted' } as const;
  await commitTo(writer, small('replaced', 'new'), deletion, await large(writer, 'weights', 'large'));
}

type Interruption = {
  /** Replaces the chosen call. */
  readonly at: (call: () => Promise<unknown>, more: { other: Writer; stop: AbortController }) => Promise<unknown>;
  /** If set, all later calls fail. */
  readonly isFatal?: boolean;
};

export const failure = () => Promise.reject(new CopysetError('timeout', 'planted'));

export const failures: Record<string, Interruption> = {
  'a call fails': { at: failure },
  'the reply to a call is lost': { at: (call) => call().then(failure) },
  'the server dies': { at: failure, isFatal: true },
  'the client disconnects': {
    at: (call, { stop }) => {
      stop.abort(new CopysetError('request.aborted', 'planted'));
      return call();
    },
  },
};

export const afterOther = (change: (other: Writer) => Promise<unknown>): Interruption => ({
  at: (call, { other }) => change(other).then(call),
});

/** Yields the outcome of one run for each call of the change, in steps of `step`. Every second run has versioning. */
export async function* runsWith(
  limit: Limit,
  change: (writer: Writer, first: string) => Promise<unknown>,
  { at, isFatal }: Interruption,
  step = 1,
) {
  for (let chosen = 1; ; chosen += step) {
    const { store, kv } = await startMemoryStorage({ volumes: 1, bucketDefaults: { copies: 1, writeQuorum: 1 } });
    await setFormatLevel(kv);
    await store.createBucket('bucket');
    if (chosen % 2 === 0) await store.changeBucket('bucket', { versioning: 'enabled' });
    const other = writerOf(store, limit);
    await createRepository(other, model);
    const first = await commitTo(other, small('kept', 'kept'));
    await commitTo(other, small('replaced', 'old'), small('deleted', 'deleted'));
    const stop = new AbortController();
    let calls = 0;
    const wrap =
      (method: (...args: unknown[]) => Promise<unknown>) =>
      (...args: unknown[]) => {
        if (++calls === chosen) return at(() => method(...args), { other, stop });
        return calls > chosen && isFatal ? failure() : method(...args);
      };
    const interrupted = Object.fromEntries(Object.entries(store).map(([name, each]) => [name, wrap(each as never)]));
    let isDone = true;
    await change(writerOf(interrupted as ObjectStore, limit, stop.signal), first).catch((error: unknown) => {
      throwIfBug(error);
      isDone = false;
    });
    if (calls < chosen) return expect(chosen).toBeGreaterThan(3 * step);
    const state = await visibleCommits(store);
    yield { ...state, store, other, first, isDone };
    const last = await visibleCommits(store);
    await cleanUp(store);
    expect([await visibleCommits(store), await leftoversIn(store)], `call ${chosen}`).toEqual([last, []]);
  }
}
