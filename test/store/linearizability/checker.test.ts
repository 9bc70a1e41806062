import { expect, test } from 'vitest';
import { findViolation, type Operation } from './checker.ts';

const write = (value: string, calledMs: number, returnedMs: number): Operation => ({
  kind: 'write',
  value,
  calledMs,
  returnedMs,
});
const read = (value: string | undefined, calledMs: number, returnedMs: number): Operation => ({
  kind: 'read',
  value,
  calledMs,
  returnedMs,
});

test('histories with an explanation pass', () => {
  expect(findViolation([])).toBeUndefined();
  expect(
    findViolation([read(undefined, 0, 1), write('a', 2, 3), read('a', 4, 5), write('b', 6, 7), read('b', 8, 9)]),
  ).toBeUndefined();
  // Concurrent operations may happen in any order.
  expect(findViolation([write('a', 0, 10), write('b', 0, 10), read('a', 11, 12), read('a', 13, 14)])).toBeUndefined();
  expect(findViolation([write('a', 0, 1), write('b', 2, 10), read('b', 3, 4), read('b', 5, 6)])).toBeUndefined();
});

test('a write without an answer may have happened late, or never', () => {
  const unanswered = write('b', 2, Infinity);
  expect(findViolation([write('a', 0, 1), unanswered, read('a', 3, 4), read('a', 5, 6)])).toBeUndefined();
  expect(findViolation([write('a', 0, 1), unanswered, read('a', 3, 4), read('b', 5, 6)])).toBeUndefined();
  const back = read('a', 7, 8);
  expect(findViolation([write('a', 0, 1), unanswered, read('b', 5, 6), back])).toBe(back);
});

test('a stale read, a lost write and a late write with an old token are found', () => {
  const stale = read('a', 4, 5);
  expect(findViolation([write('a', 0, 1), write('b', 2, 3), stale])).toBe(stale);
  const lost = read(undefined, 2, 3);
  expect(findViolation([write('a', 0, 1), lost])).toBe(lost);
  // A paused process overwrites b with a, which it had accepted before the pause.
  const overwritten = read('a', 8, 9);
  expect(findViolation([write('a', 0, 1), write('b', 2, 3), read('b', 4, 5), overwritten])).toBe(overwritten);
});

test('two reads that disagree about the order of two writes are found', () => {
  const history = [write('a', 0, 10), write('b', 0, 10), read('a', 11, 12), read('b', 13, 14)];
  expect(findViolation(history)).toBe(history[3]);
});

test('conditional writes are judged by the value at their moment', () => {
  const create = (value: string, calledMs: number, returnedMs: number) => ({
    ...write(value, calledMs, returnedMs),
    onlyIf: { value: undefined },
  });
  const refused = (calledMs: number, returnedMs: number): Operation => ({
    ...create('never', calledMs, returnedMs),
    kind: 'refused',
  });
  expect(findViolation([create('a', 0, 1), refused(2, 3), read('a', 4, 5)])).toBeUndefined();
  const second = create('b', 2, 3);
  expect(findViolation([create('a', 0, 1), second])).toBe(second);
  const wrong = refused(0, 1);
  expect(findViolation([wrong])).toBe(wrong);
  expect(findViolation([write('unanswered', 0, Infinity), refused(2, 3)])).toBeUndefined();
});

test('many writes without an answer are no problem', () => {
  const unanswered = Array.from({ length: 100 }, (_, at) => write(`lost ${at}`, at, Infinity));
  const later = Array.from({ length: 100 }, (_, at) => [
    write(`${at}`, 200 + 10 * at, 203 + 10 * at),
    write(`beside ${at}`, 201 + 10 * at, 205 + 10 * at),
    read(at % 3 === 0 ? `lost ${at}` : `beside ${at}`, 206 + 10 * at, 207 + 10 * at),
  ]).flat();
  expect(findViolation([...unanswered, ...later])).toBeUndefined();
  const lost = read('1', 5_000, 5_001);
  expect(findViolation([...unanswered, ...later, lost])).toBe(lost);
});
