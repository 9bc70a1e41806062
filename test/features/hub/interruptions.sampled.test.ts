/** Interrupts a change at each of its calls of the store, with a failure or with another change. */

import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { CopysetError, throwIfBug } from '../../../src/base/errors.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { commit } from '../../../src/features/hub/changes/commit.ts';
import { deleteRepository, prune } from '../../../src/features/hub/changes/discard.ts';
import type { FileChange } from '../../../src/features/hub/changes/file-changes.ts';
import { moveRepository } from '../../../src/features/hub/changes/move.ts';
import { createRef } from '../../../src/features/hub/changes/refs.ts';
import { createRepository, readAgain, type Writer } from '../../../src/features/hub/changes/repository.ts';
import { bodyOf } from '../../../src/features/hub/hub-bucket.ts';
import { storeIncoming } from '../../../src/features/hub/incoming.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { sized } from '../../support/size.ts';
import { model } from './read-requests.ts';
import { bucketOf, cleanUp, leftoversIn, movedModel, visibleCommits } from './stored-state.ts';
import { pointerOf } from './uploader.ts';

function writerOf(store: ObjectStore, signal?: AbortSignal): Writer {
  const permissions = { may: async () => true, require: async () => undefined };
  return { bucket: bucketOf(store, signal), clock: systemClock, random: systemRandom, ...permissions };
}

const small = (path: string, text: string): FileChange => ({ kind: 'small', path, content: Buffer.from(text) });

async function large(writer: Writer, path: string, text: string): Promise<FileChange> {
  const { oid: sha256, size } = pointerOf(text);
  await storeIncoming(writer, model, { sha256, size }, bodyOf(Buffer.from(text)).buffers);
  return { kind: 'large', path, sha256, size };
}

async function commitTo(writer: Writer, ...changes: FileChange[]): Promise<string> {
  return await commit(writer, await readAgain(writer.bucket, model), { branch: 'main', title: 'Upload', changes });
}

const before = { kept: 'kept', replaced: 'old', deleted: 'deleted' };
const after = { kept: 'kept', replaced: 'new', weights: 'large' };

async function upload(writer: Writer): Promise<void> {
  const deletion = { kind: 'deletion', of: 'file', path: 'deleted' } as const;
  await commitTo(writer, small('replaced', 'new'), deletion, await large(writer, 'weights', 'large'));
}

type Interruption = {
  /** Replaces the chosen call. */
  readonly at: (call: () => Promise<unknown>, more: { other: Writer; stop: AbortController }) => Promise<unknown>;
  /** If set, all later calls fail. */
  readonly isFatal?: boolean;
};

const failure = () => Promise.reject(new CopysetError('timeout', 'planted'));

const failures: Record<string, Interruption> = {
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

const afterOther = (change: (other: Writer) => Promise<unknown>): Interruption => ({
  at: (call, { other }) => change(other).then(call),
});

/** Yields the outcome of one run for each call of the change, in steps of `step`. Every second run has versioning. */
async function* runs(
  change: (writer: Writer, first: string) => Promise<unknown>,
  { at, isFatal }: Interruption,
  step = 1,
) {
  for (let chosen = 1; ; chosen += step) {
    const { store } = await startMemoryStorage({ volumes: 1, bucketDefaults: { copies: 1, writeQuorum: 1 } });
    await store.createBucket('bucket');
    if (chosen % 2 === 0) await store.changeBucket('bucket', { versioning: 'enabled' });
    const other = writerOf(store);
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
    await change(writerOf(interrupted as ObjectStore, stop.signal), first).catch((error: unknown) => {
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

test.each(Object.entries(failures))('a commit is whole or invisible if %s', async (_, interruption) => {
  const outcomes = new Set<string>();
  for await (const { main, isDone, store, other } of runs(upload, interruption)) {
    expect(isDone ? [after] : [before, after]).toContainEqual(main);
    outcomes.add(main?.replaced ?? '');
    await upload(other);
    const retried = await visibleCommits(store);
    expect([retried.main, retried.commits.size]).toEqual([after, 4]);
  }
  expect(outcomes).toEqual(new Set(['old', 'new']));
});

test('a commit keeps the changes of another one, whose parent is pruned at once', async () => {
  const overtake = afterOther(async (other) => {
    await commitTo(other, small('kept', 'changed'), await large(other, 'same', 'large'));
    await prune(other, model, 0, false);
  });
  for await (const { main, isDone } of runs(upload, overtake))
    expect([isDone, main]).toEqual([true, { ...after, kept: 'changed', same: 'large' }]);
});

test('a commit fails if its repository is deleted and created again, or if it is taken for a leftover', async () => {
  const replace = afterOther((other) => deleteRepository(other, model).then(() => createRepository(other, model)));
  for await (const { main } of runs(upload, replace)) expect(main).toEqual({});
  const clean = afterOther(({ bucket }) => cleanUp(bucket.store));
  for await (const { main, isDone } of runs(upload, clean)) expect(main).toEqual(isDone ? after : before);
});

test('a new tag and a prune never both succeed for one commit', async () => {
  const tag = (writer: Writer, first: string) => createRef(writer, model, { kind: 'tag', name: 'v1' }, first);
  const pruneAll = (writer: Writer) => prune(writer, model, 0, false);
  for await (const { commits, first, isDone } of runs(tag, afterOther(pruneAll)))
    expect(commits.has(first)).toBe(isDone);
  const tagOld = afterOther(async (other) => {
    const { commits } = await visibleCommits(other.bucket.store);
    for (const [id, files] of commits) if (Object.keys(files).length === 1) await tag(other, id);
  });
  for await (const { main, isDone } of runs(pruneAll, tagOld)) expect([isDone, main]).toEqual([true, before]);
});

test('a prune or a deletion during which the server dies is finished later', async () => {
  const dies = { at: failure, isFatal: true };
  for await (const { main, commits } of runs((writer) => prune(writer, model, 0, false), dies))
    expect([main, [1, 3].includes(commits.size)]).toEqual([before, true]);
  for await (const { commits } of runs((writer) => deleteRepository(writer, model), dies))
    expect([0, 3]).toContain(commits.size);
});

const move = (writer: Writer) => moveRepository(writer, model, movedModel);
/** A move makes many calls, so a sample interrupts every fifth one. An odd step keeps the runs with versioning. */
const moveStep = 5 / sized({ sample: 1, full: 5 });

test.each(Object.entries(failures))(
  'a move loses nothing if %s, and can be repeated',
  async (_, interruption) => {
    for await (const { main, commits, isDone, store, other } of runs(move, interruption, moveStep)) {
      const moved = await visibleCommits(store, movedModel);
      expect([0, 3]).toContain(commits.size);
      expect([0, 3]).toContain(moved.commits.size);
      expect(isDone ? [main, moved.main] : [undefined, main ?? moved.main]).toEqual([undefined, before]);
      // Without versioning, the cleanup gets the leftovers instead.
      if (main === undefined || (await store.headBucket('bucket')).versioning === 'never') continue;
      await move(other);
      expect([(await visibleCommits(store)).main, (await visibleCommits(store, movedModel)).main]).toEqual([
        undefined,
        before,
      ]);
    }
  },
  60_000,
);

test('a move takes along every commit that succeeds meanwhile, and no pruned one', async () => {
  let isCommitted = false;
  const overtake = afterOther(async (other) => {
    isCommitted = await upload(other).then(
      () => true,
      () => false,
    );
    if (isCommitted) await prune(other, model, 0, false);
  });
  for await (const { main, isDone, store } of runs(move, overtake, moveStep)) {
    const moved = await visibleCommits(store, movedModel);
    expect([isDone, main, moved.main, moved.commits.size]).toEqual([
      true,
      undefined,
      ...(isCommitted ? [after, 1] : [before, 3]),
    ]);
  }
}, 60_000);

const rivals = {
  'the cleanup': ({ bucket }: Writer) => cleanUp(bucket.store),
  'the same move': move,
  'a move back': (other: Writer) => moveRepository(other, movedModel, model),
};

test.for(['the cleanup', 'the same move', 'a move back'] as const)(
  'a move that meets %s loses nothing',
  { timeout: 60_000 },
  async (name) => {
    const rival = afterOther((other) => rivals[name](other).catch(throwIfBug));
    for await (const { main, store } of runs(move, rival, moveStep))
      expect(main ?? (await visibleCommits(store, movedModel)).main).toEqual(before);
  },
);
