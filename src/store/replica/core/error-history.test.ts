import { expect, test } from 'vitest';
import { dayMs } from '../../../base/units.ts';
import { areGrowing, type DiskError, ErrorHistory } from './error-history.ts';

/** Records one error in a different block on each of 12 days. `errorOn` says what else is known about it. */
function countAfter(errorOn: (atMs: number) => Partial<DiskError>, minGapMs = 600_000) {
  const history = new ErrorHistory(minGapMs);
  for (let atMs = dayMs; atMs <= 12 * dayMs; atMs += dayMs)
    history.record({ block: String(atMs), atMs, writtenAtMs: 0, scrubbedAtMs: 0, ...errorOn(atMs) });
  return { history, counts: history.count(12 * dayMs) };
}

test('old damage that is found over many days is one incident', () => {
  const { counts } = countAfter(() => ({}));
  expect([counts, areGrowing(counts)]).toEqual([{ errors: 12, incidents: 1 }, false]);
});

test.each([
  ['in copies that were written after the last incident', (atMs: number) => ({ writtenAtMs: atMs - 1 })],
  ['that the last scrub did not find', (atMs: number) => ({ scrubbedAtMs: atMs - 1 })],
])('damage %s is a new incident', (_, errorOn) => {
  const { counts } = countAfter(errorOn);
  expect([counts, areGrowing(counts)]).toEqual([{ errors: 12, incidents: 12 }, true]);
});

test('errors that follow each other quickly are one incident', () => {
  expect(countAfter((atMs) => ({ writtenAtMs: atMs }), 20 * dayMs).counts).toEqual({ errors: 12, incidents: 1 });
});

test('a block counts once, however often it fails', () => {
  expect(countAfter((atMs) => ({ block: 'same', writtenAtMs: atMs })).counts).toEqual({ errors: 1, incidents: 1 });
});

test('errors are forgotten after 30 days', () => {
  const { history } = countAfter((atMs) => ({ writtenAtMs: atMs }));
  expect(history.count(40 * dayMs)).toEqual({ errors: 2, incidents: 2 });
});
