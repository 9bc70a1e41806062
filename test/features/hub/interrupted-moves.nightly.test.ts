/** Interrupts the move of a repository at its calls of the store, with a failure or with another change. */

import { describe, expect, test } from 'vitest';
import { throwIfBug } from '../../../src/base/errors.ts';
import { prune } from '../../../src/features/hub/changes/discard.ts';
import { moveRepository } from '../../../src/features/hub/changes/move.ts';
import type { Writer } from '../../../src/features/hub/changes/repository.ts';
import { sized } from '../../support/size.ts';
import { after, afterOther, before, failures, layouts, runsWith, upload } from './interrupted-runs.ts';
import { model } from './read-requests.ts';
import { cleanUp, movedModel, visibleCommits } from './stored-state.ts';

const move = (writer: Writer) => moveRepository(writer, model, movedModel);
/** The samples of some variants interrupt only every fifth call. An odd step keeps the runs with versioning. */
const moveStep = 5 / sized({ sample: 1, full: 5 });

describe.each(layouts)('with %s', (_layout, limit) => {
  const runs = runsWith.bind(undefined, limit);

  test.each(Object.entries(failures))('a move loses nothing if %s, and can be repeated', async (_, interruption) => {
    for await (const { main, commits, isDone, store, other } of runs(
      move,
      interruption,
      interruption.isFatal ? 1 : moveStep,
    )) {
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
  });

  test('a move takes along every commit that succeeds meanwhile, and no pruned one', async () => {
    let isCommitted = false;
    const overtake = afterOther(async (other) => {
      isCommitted = await upload(other).then(
        () => true,
        () => false,
      );
      if (isCommitted) await prune(other, model, { keep: 0, dryRun: false });
    });
    for await (const { main, isDone, store } of runs(move, overtake)) {
      const moved = await visibleCommits(store, movedModel);
      expect([isDone, main, moved.main, moved.commits.size]).toEqual([
        true,
        undefined,
        ...(isCommitted ? [after, 1] : [before, 3]),
      ]);
    }
  });

  const rivals = {
    'the cleanup': ({ bucket }: Writer) => cleanUp(bucket.store),
    'the same move': move,
    'a move back': (other: Writer) => moveRepository(other, movedModel, model),
  };

  test.for(['the cleanup', 'the same move', 'a move back'] as const)(
    'a move that meets %s loses nothing',
    async (name) => {
      const rival = afterOther((other) => rivals[name](other).catch(throwIfBug));
      for await (const { main, store } of runs(move, rival, name === 'the cleanup' ? 1 : moveStep))
        expect(main ?? (await visibleCommits(store, movedModel)).main).toEqual(before);
    },
  );
});
