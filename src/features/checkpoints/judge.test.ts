import fc from 'fast-check';
import { expect, test } from 'vitest';
import type { CheckpointRule } from '../../base/checkpoints/contract.ts';
import { systemClock as clock } from '../../base/clock.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import type { Scanned } from '../../store/catalog/stored.ts';
import { type Checkpoint, judgeRun, type Run, type Verdict } from './judge.ts';
import { findRival } from './resume/decide.ts';

type Save = Partial<Checkpoint> & { readonly step: number; readonly atMs: number; readonly revision?: number };

function saved({ atMs, revision = atMs, ...given }: Save): Checkpoint {
  const { step, state = 'complete', path = `step-${step}/` } = given;
  const last = { revision, record: { key: `${path}done`, modifiedAtMs: atMs } } as Scanned<VersionRecord>;
  const lastFile = state === 'incomplete' ? undefined : last;
  const newest = state === 'changed' ? { atMs: atMs + 15, revision: revision + 15 } : { atMs, revision };
  return { path, state, bytes: 100, lastFile, newest, isLocked: false, isNested: false, ...given };
}

const pattern = 'step-{step}/';
const always = () => true;
const inOrder = (...steps: number[]) => steps.map((step, atMs) => saved({ step, atMs }));
const judge = (checkpoints: Checkpoint[], keep: number) =>
  judgeRun([{ rule: { pattern, keep }, checkpoints }], always, { clock });
const reasons = async (checkpoints: Checkpoint[], keep: number) =>
  Object.fromEntries((await judge(checkpoints, keep)).map((each) => [each.checkpoint.step, each.keptBecause ?? 'due']));
const dueIn = async (run: Run, isSafe: (checkpoint: Checkpoint) => boolean) =>
  new Set(
    (await judgeRun(run, isSafe, { clock })).flatMap(({ checkpoint, isDue }) => (isDue ? [checkpoint.path] : [])),
  );

function findLatest(verdicts: readonly Verdict[]) {
  const all = verdicts.map(({ checkpoint }) => checkpoint);
  const highest = all.findLast(({ state }) => state === 'complete');
  return highest && { highest, rival: findRival(highest, all) };
}

test('step 1000 is higher than step 900', async () => {
  expect(await reasons(inOrder(900, 1000), 1)).toEqual({ 900: 'due', 1000: 'newest' });
  expect(findLatest(await judge(inOrder(900, 1000), 1))).toMatchObject({ highest: { step: 1000 }, rival: undefined });
});

test('a rollback keeps both branches and the checkpoint from which it began', async () => {
  const run = inOrder(10, 20, 40, 30);
  expect(await reasons(run, 1)).toEqual({ 10: 'due', 20: 'not-superseded', 30: 'conflict', 40: 'conflict' });
  expect(findLatest(await judge(run, 1))?.rival?.step).toBe(30);
  expect(await reasons(inOrder(20, 40, 30, 50), 1)).toEqual({
    20: 'due',
    30: 'conflict',
    40: 'conflict',
    50: 'newest',
  });
});

test('a new revision of the higher step does not hide a rollback', async () => {
  const run = [saved({ step: 40, atMs: 1, revision: 9 }), saved({ step: 30, atMs: 2 })];
  expect(findLatest(await judge(run, 1))?.rival?.step).toBe(30);
});

const mostly = <T>(usual: T, ...others: T[]) =>
  fc.oneof({ weight: 7, arbitrary: fc.constant(usual) }, { weight: 1, arbitrary: fc.constantFrom(...others) });

/** These runs are orderly, apart from a few rollbacks, clock jumps, rewritten records and failed saves. */
const runs = fc
  .array(
    fc.record({
      rollback: mostly(0, 1, 3),
      jumpMs: mostly(0, -25, -10, 25),
      rewrite: mostly(0, 10, 1000),
      state: mostly<Checkpoint['state']>('complete', 'incomplete', 'changed'),
      bytes: mostly(100, 0, 49, 50, 300),
      isLocked: mostly(false, true),
    }),
    { maxLength: 12, size: 'max' },
  )
  .map((saves) =>
    saves.map(({ rollback, jumpMs, rewrite, ...rest }, index) => {
      const tick = 100 + 10 * index;
      return saved({
        ...rest,
        path: `${index}/`,
        step: 5 + index - rollback,
        atMs: tick + jumpMs,
        revision: tick + rewrite,
      });
    }),
  );

const rules = fc.record({
  pattern: fc.constant(pattern),
  keep: fc.option(fc.integer({ min: 1, max: 3 }), { nil: undefined }),
  every: fc.constantFrom(undefined, 4),
});

const durabilities = fc.integer({ min: 130, max: 300 }).map((revision) => {
  return ({ newest }: Checkpoint) => newest.revision <= revision;
});

/** The definition in docs/checkpoints.md, applied to every pair of checkpoints. */
function dueByDefinition(all: Checkpoint[], { keep, every }: CheckpointRule, isSafe: (one: Checkpoint) => boolean) {
  const isInverted = (lower: Checkpoint, { step, lastFile }: Checkpoint) =>
    lower.step < step && lastFile !== undefined && lower.newest.atMs > lastFile.record.modifiedAtMs;
  const areTwins = (one: Checkpoint, two: Checkpoint) =>
    one.step === two.step && [one, two].every(({ state, bytes }) => state !== 'incomplete' || bytes > 0);
  const undisputed = all.filter(
    (one) => !all.some((two) => one !== two && (areTwins(one, two) || isInverted(one, two) || isInverted(two, one))),
  );
  const successorsOf = (old: Checkpoint) =>
    undisputed
      .filter((each) => each.state === 'complete' && isSafe(each) && each.step > old.step)
      .filter(({ bytes }) => bytes > 0 && bytes >= old.bytes / 2)
      .filter(({ newest }) => newest.atMs > old.newest.atMs && newest.revision >= old.newest.revision);
  const due = undisputed
    .filter(({ step, isLocked }) => !isLocked && (every === undefined || step % every !== 0))
    .filter((old) => keep !== undefined && successorsOf(old).length >= keep);
  return new Set(due.map(({ path }) => path));
}

test('the judgment follows its definition, in whatever order the checkpoints are read', async () => {
  const property = fc.asyncProperty(runs, rules, durabilities, async (saves, rule, isSafe) => {
    const checkpoints = saves.map((each) => ({ ...each, isAccepted: true }));
    for (const order of [checkpoints, checkpoints.toReversed()])
      expect(await dueIn([{ rule, checkpoints: order }], isSafe)).toEqual(dueByDefinition(checkpoints, rule, isSafe));
  });
  await fc.assert(property, { numRuns: 500 });
});

test('deleting all that is due leaves enough safe checkpoints above each, and the same latest one', async () => {
  const property = fc.asyncProperty(runs, rules, durabilities, async (checkpoints, rule, isSafe) => {
    const due = await dueIn([{ rule, checkpoints }], isSafe);
    const left = checkpoints.filter(({ path }) => !due.has(path));
    for (const { step } of checkpoints.filter(({ path }) => due.has(path))) {
      const above = left.filter((each) => each.step > step && each.state === 'complete' && isSafe(each));
      expect(above.length).toBeGreaterThanOrEqual(rule.keep ?? Number.POSITIVE_INFINITY);
    }
    const [before, after] = [findLatest(await judge(checkpoints, 1)), findLatest(await judge(left, 1))];
    expect(after?.highest).toEqual(before?.highest);
    if (before?.rival !== undefined && before.rival.step < before.highest.step) expect(after?.rival).toBeDefined();
  });
  await fc.assert(property, { numRuns: 300 });
});

test('two rules delete only what each would delete alone', async () => {
  const property = fc.asyncProperty(runs, rules, rules, async (checkpoints, one, other) => {
    const due = async (...given: CheckpointRule[]) => [
      ...(await dueIn(
        given.map((rule) => ({ rule, checkpoints })),
        always,
      )),
    ];
    const dueByOther = await due(other);
    expect(await due(one, other)).toEqual((await due(one)).filter((path) => dueByOther.includes(path)));
  });
  await fc.assert(property);
});

test('a run of accepted, empty checkpoints is refused before each was compared with all others', async () => {
  const run = Array.from({ length: 20_000 }, (_, step) => saved({ step, atMs: step, bytes: 0, isAccepted: true }));
  await expect(judge(run, 3)).rejects.toThrow('too many comparisons');
});
