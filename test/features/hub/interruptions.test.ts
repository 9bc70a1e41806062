/** Interrupts commits, tags, prunes and deletions at each of their calls of the store. */

import { describe, expect, test } from 'vitest';
import { CopysetError } from '../../../src/base/errors.ts';
import type { RepositoryPlace } from '../../../src/contracts/hub/layout.ts';
import { deleteRepository, prune } from '../../../src/features/hub/changes/discard.ts';
import { moveRepository } from '../../../src/features/hub/changes/move.ts';
import { fillPrefix } from '../../../src/features/hub/changes/prefix.ts';
import { createRef } from '../../../src/features/hub/changes/refs.ts';
import { createRepository, findBranch, readAgain, type Writer } from '../../../src/features/hub/changes/repository.ts';
import {
  after,
  afterOther,
  before,
  commitTo,
  failure,
  failures,
  large,
  layouts,
  runsWith,
  small,
  upload,
} from './interrupted-runs.ts';
import { model } from './read-requests.ts';
import { cleanUp, movedModel, visibleCommits } from './stored-state.ts';

describe.each(layouts)('with %s', (_layout, limit) => {
  const runs = runsWith.bind(undefined, limit);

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
      await prune(other, model, { keep: 0, dryRun: false });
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
    const pruneAll = (writer: Writer) => prune(writer, model, { keep: 0, dryRun: false });
    for await (const { commits, first, isDone } of runs(tag, afterOther(pruneAll)))
      expect(commits.has(first)).toBe(isDone);
    const tagOld = afterOther(async (other) => {
      const { commits } = await visibleCommits(other.bucket.store);
      for (const [id, files] of commits) if (Object.keys(files).length === 1) await tag(other, id);
    });
    for await (const { main, isDone } of runs(pruneAll, tagOld)) expect([isDone, main]).toEqual([true, before]);
  });

  test('a prune keeps the files of the commits that are made meanwhile, also if their parents are pruned', async () => {
    const pruneAll = (writer: Writer) => prune(writer, model, { keep: 0, dryRun: false });
    const overtake = afterOther((other) => upload(other).then(() => pruneAll(other)));
    for await (const { main, isDone } of runs(pruneAll, overtake)) expect([isDone, main]).toEqual([true, after]);
    for await (const { main, isDone } of runs(upload, afterOther(pruneAll)))
      expect([isDone, main]).toEqual([true, after]);
  });

  test('a prune or a deletion during which the server dies is finished later', async () => {
    const dies = { at: failure, isFatal: true };
    for await (const { main, commits } of runs((writer) => prune(writer, model, { keep: 0, dryRun: false }), dies))
      expect([main, [1, 3].includes(commits.size)]).toEqual([before, true]);
    for await (const { commits } of runs((writer) => deleteRepository(writer, model), dies))
      expect([0, 3]).toContain(commits.size);
  });
});

describe('the prefix of a commit that shares its files', () => {
  const runs = runsWith.bind(undefined, { maxCopiedFiles: 1 });
  const headOf = async ({ bucket }: Writer, place: RepositoryPlace = model) =>
    findBranch(await readAgain(bucket, place), 'main').commit;
  const fill = async (writer: Writer) => await fillPrefix(writer, model, await headOf(writer));
  const isFilled = async (writer: Writer, place: RepositoryPlace = model) =>
    (await writer.bucket.readCommitDocument(place, await headOf(writer, place)))?.isFilled === true;

  test.each(Object.entries(failures))('is marked only when it is complete if %s', async (_, interruption) => {
    for await (const { main, isDone, other } of runs(fill, interruption)) {
      expect([main, !isDone || (await isFilled(other))]).toEqual([before, true]);
      await fill(other);
      expect([(await visibleCommits(other.bucket.store)).main, await isFilled(other)]).toEqual([before, true]);
    }
  });

  test('leaves nothing behind if the commit is pruned meanwhile', async () => {
    const replace = afterOther((other) => upload(other).then(() => prune(other, model, { keep: 0, dryRun: false })));
    for await (const { main, commits } of runs(fill, replace)) expect([main, commits.size]).toEqual([after, 1]);
  });

  test('leaves nothing behind if the commit is pruned meanwhile, and the client then disconnects', async () => {
    const replace = (other: Writer) => upload(other).then(() => prune(other, model, { keep: 0, dryRun: false }));
    const disconnect = new CopysetError('request.aborted', 'planted');
    const interrupted = runs(fill, {
      at: (call, { other, stop }) =>
        replace(other)
          .then(call)
          .finally(() => stop.abort(disconnect)),
    });
    for await (const { main, commits } of interrupted) expect([main, commits.size]).toEqual([after, 1]);
  });

  test('arrives whole if a tag fills it during a move', async () => {
    let isTagged = false;
    const tag = afterOther(async (other) => {
      isTagged = await createRef(other, model, { kind: 'tag', name: 'v1' }, 'main').then(
        () => true,
        () => false,
      );
    });
    for await (const { store, other } of runs((writer) => moveRepository(writer, model, movedModel), tag))
      expect([(await visibleCommits(store, movedModel)).main, await isFilled(other, movedModel)]).toEqual([
        before,
        isTagged,
      ]);
  });
});
