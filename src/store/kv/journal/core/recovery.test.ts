import { describe, expect, test } from 'vitest';
import type { VolumeId } from '../../../../contracts/storage/ids.ts';
import type { JournalSet, Point } from './history.ts';
import { type DamagedJournal, decideRecovery, type InnerState, type JournalReport } from './recovery.ts';

const id = (name: string) => name as VolumeId;
const [a, b, c, d] = [id('a'), id('b'), id('c'), id('d')];
const three: JournalSet = { number: 1, members: [a, b, c] };
const incarnation = 'one';
const fresh: InnerState = { revision: 0, incarnation: 'new' };

function point(term: number, sequence: number): Point {
  const revision = Math.max(sequence - term, 0);
  return { sequence, term: { number: term, nonce: `term ${term}` }, revision, hash: new Uint8Array(32) };
}

type RecoveryInput = { set?: JournalSet; committed?: number; pending?: JournalSet };

/** An intact journal that ends at this term and sequence. */
function intact(name: VolumeId, term: number, sequence: number, options: RecoveryInput = {}): JournalReport {
  const { set = three, committed = Math.max(sequence - 1, 0), pending } = options;
  const sets = [{ set, sequence: 0 }, ...(pending === undefined ? [] : [{ set: pending, sequence }])];
  const tail = point(term, sequence);
  const chain = { after: 0, revision: 0 };
  return { id: name, state: 'intact', base: point(0, 0), tail, chain, runs: [], sets, committed, incarnation };
}

function damaged(name: VolumeId, reached: Point | undefined, committed = 0): DamagedJournal {
  return { id: name, state: 'damaged', reached, sets: [{ set: three, sequence: 0 }], committed, incarnation };
}

const missing = (name: VolumeId): JournalReport => ({ id: name, state: 'missing' });
const empty = (name: VolumeId): JournalReport => ({ id: name, state: 'empty' });

describe('among the readable journals', () => {
  test.each([
    ['the longest is adopted', [intact(a, 1, 5), intact(b, 1, 7), intact(c, 1, 6)], b],
    ['the highest term is adopted, however short', [intact(a, 3, 6), intact(b, 2, 9, { committed: 5 }), missing(c)], a],
    ['a restored old copy is ignored', [intact(a, 1, 2), intact(b, 2, 9), intact(c, 2, 9)], c],
    ['an empty journal is ignored', [intact(a, 0, 0), intact(b, 1, 3), missing(c)], b],
  ])('%s', (_, reports, winner) => {
    expect(decideRecovery(reports, fresh)).toMatchObject({ kind: 'adopt', source: { id: winner } });
  });

  test('among equal histories the journal with the most records is used', () => {
    const short = { ...intact(b, 1, 7), chain: { after: 6, revision: 5 } };
    expect(decideRecovery([intact(a, 1, 7), short, missing(c)], fresh)).toMatchObject({ source: { id: a } });
  });
});

describe('with too few journals the start fails and names the ones that would help', () => {
  test.each([
    ['missing', [intact(a, 1, 5), missing(b), missing(c)], [b, c]],
    ['not even configured', [intact(a, 1, 5)], [b, c]],
    ['emptied', [intact(a, 1, 5), empty(b), missing(c)], [b, c]],
    ['damaged, with unknown end', [intact(a, 1, 5), damaged(b, undefined), missing(c)], [b, c]],
  ])('%s', (_, reports, needed) => {
    expect(decideRecovery(reports, fresh)).toMatchObject({ kind: 'refuse', code: 'journal.missing', needed });
  });

  test('a read quorum without a write quorum', () => {
    const four = { number: 1, members: [a, b, c, d] };
    const reports = [intact(a, 1, 5, { set: four }), intact(b, 1, 5, { set: four }), missing(c), missing(d)];
    expect(decideRecovery(reports, fresh)).toMatchObject({ kind: 'refuse', code: 'journal.missing', needed: [c, d] });
    expect(decideRecovery([...reports.slice(0, 3), empty(d)], fresh)).toMatchObject({ kind: 'adopt' });
  });
});

describe('a damaged journal', () => {
  test('is not needed if the others are a quorum', () => {
    expect(decideRecovery([intact(a, 1, 5), intact(b, 1, 5), damaged(c, point(1, 6))], fresh)).toMatchObject({
      kind: 'adopt',
      tail: { sequence: 5 },
    });
  });

  test('counts if another journal contains everything that it had', () => {
    expect(decideRecovery([intact(a, 1, 5), damaged(b, point(1, 5)), missing(c)], fresh)).toMatchObject({
      kind: 'adopt',
      source: { id: a },
    });
  });

  test('is never truncated: the start fails if no other journal has its records', () => {
    expect(decideRecovery([intact(a, 1, 5), damaged(b, point(1, 6)), missing(c)], fresh)).toMatchObject({
      kind: 'refuse',
      code: 'journal.damaged',
      needed: [c, b],
    });
  });

  test('is rebuilt from the catalog if that contains all its records', () => {
    const inner = { revision: 5, incarnation };
    const decision = decideRecovery([intact(a, 1, 5), damaged(b, point(1, 6)), missing(c)], inner);
    expect(decision).toMatchObject({ kind: 'adopt', source: undefined, tail: { sequence: 6 } });
  });
});

describe('evidence of missing records', () => {
  test('the catalog is newer than the journals', () => {
    const reports = [intact(a, 1, 5), intact(b, 1, 5), missing(c)];
    expect(decideRecovery(reports, { revision: 4, incarnation })).toMatchObject({ kind: 'adopt' });
    expect(decideRecovery(reports, { revision: 5, incarnation })).toMatchObject({
      code: 'journal.missing',
      needed: [c],
    });
  });

  test('a record shows a commit after the end of the chosen history', () => {
    const reports = [intact(a, 1, 5), intact(b, 1, 5), damaged(c, undefined, 6)];
    expect(decideRecovery(reports, fresh)).toMatchObject({ code: 'journal.missing', needed: [c] });
  });

  test('a journal of another incarnation is not evidence', () => {
    const reports = [
      intact(a, 1, 5),
      intact(b, 1, 5),
      { ...damaged(d, undefined, 90), incarnation: 'before the loss' },
    ];
    expect(decideRecovery(reports, fresh)).toMatchObject({ kind: 'adopt', tail: { sequence: 5 } });
  });

  test('the catalog has another incarnation', () => {
    const reports = [intact(a, 1, 5), intact(b, 1, 5), intact(c, 1, 5)];
    expect(decideRecovery(reports, { revision: 1, incarnation: 'two' })).toMatchObject({ code: 'catalog.damaged' });
  });
});

describe('the first start', () => {
  test('creates the journals if all places are empty', () => {
    expect(decideRecovery([empty(a), empty(b)], fresh)).toEqual({ kind: 'create' });
  });

  test('is repeated if it was interrupted before the first record', () => {
    expect(decideRecovery([intact(a, 0, 0), empty(b), empty(c)], fresh)).toEqual({ kind: 'create' });
    expect(decideRecovery([intact(a, 1, 1), empty(b), empty(c)], fresh)).toMatchObject({ code: 'journal.missing' });
  });

  test('needs every place', () => {
    expect(decideRecovery([empty(a), missing(b)], fresh)).toMatchObject({ code: 'journal.missing', needed: [b] });
    expect(decideRecovery([empty(a), { ...damaged(b, undefined), sets: [] }], fresh)).toMatchObject({ needed: [b] });
  });

  test('does not happen if the catalog has commits', () => {
    const decision = decideRecovery([empty(a), empty(b)], { revision: 1, incarnation });
    expect(decision).toMatchObject({ code: 'journal.missing', needed: [a, b] });
  });
});

describe('a change of the set', () => {
  const next: JournalSet = { number: 2, members: [a, b, d] };

  test('needs a quorum of both sets while it may be uncommitted', () => {
    const change = { pending: next };
    expect(decideRecovery([intact(a, 1, 6, change), intact(d, 1, 6, change)], fresh)).toMatchObject({
      code: 'journal.missing',
      needed: [b, c],
    });
    expect(decideRecovery([intact(a, 1, 6, change), intact(b, 1, 5)], fresh)).toMatchObject({
      kind: 'adopt',
      sets: [{ set: three }, { set: next }],
    });
  });

  test('is ignored if only a new member knows it and the old set is complete', () => {
    const reports = [intact(a, 1, 5), intact(b, 1, 5), missing(c), intact(d, 1, 6, { pending: next })];
    expect(decideRecovery(reports, fresh)).toMatchObject({ source: { id: b }, sets: [{ set: three }] });
  });

  test('no longer needs the old set when it is committed', () => {
    const known = { pending: next, committed: 6 };
    expect(decideRecovery([intact(a, 1, 6, known), intact(d, 1, 6, known)], fresh)).toMatchObject({
      kind: 'adopt',
      sets: [{ set: next }],
    });
    expect(decideRecovery([intact(b, 1, 5), intact(c, 1, 5), intact(d, 1, 6, known)], fresh)).toMatchObject({
      kind: 'adopt',
      source: { id: d },
    });
  });
});
