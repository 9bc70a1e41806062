import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { root } from '../../../tools/process.ts';
import { History, type Sighting, type Span } from './history.ts';
import { judge } from './judge.ts';
import { type Excuse, limits } from './limits.ts';

const span = (calledMs: number, returnedMs = calledMs + 1): Span => ({ calledMs, returnedMs });
const brokenBy = (history: History) => judge(history).findings.map(({ promise }) => promise);

type Story = Partial<Sighting> & { readonly write?: Span; readonly deletion?: Span };

/** By default, an object is written at time 10, and is missing at time 100. */
function judgeStory({ write = span(10), deletion, ...seen }: Story, ...excuses: Excuse[]) {
  const object = {
    tenant: 'alice',
    bucket: 'runs',
    key: 'a/1',
    site: 'east',
    bytes: 1,
    label: '',
    write,
    ...(deletion && { deletion }),
  };
  const history = new History();
  history.sightings.push({
    object,
    isPresent: false,
    asOfMs: 100,
    returnedMs: 101,
    site: 'east',
    kind: 'client',
    where: '',
    ...seen,
  });
  history.excuses.push(...excuses);
  return brokenBy(history);
}

test('a lost write, a returned object and a false assurance are findings', () => {
  expect(judgeStory({})).toEqual(['data']);
  expect(judgeStory({ deletion: span(200) })).toEqual(['data']);
  expect(judgeStory({ deletion: span(20), isPresent: true })).toEqual(['data']);
  expect(judgeStory({ kind: 'assurance' })).toEqual(['status']);
});

test.each([true, false])('a request without an answer may or may not take effect (present: %s)', (isPresent) => {
  expect(judgeStory({ write: span(10, Infinity), isPresent })).toEqual([]);
  expect(judgeStory({ deletion: span(20, Infinity), isPresent })).toEqual([]);
});

test('an excuse covers only its own requests and effects', () => {
  const failover = { limit: 'forced failover', bucket: 'runs', fromMs: 5 } as const;
  expect(judgeStory({}, failover)).toEqual([]);
  expect(judgeStory({ kind: 'audit' }, failover)).toEqual(['data']);
  const others: Partial<Excuse>[] = [
    { fromMs: 50 },
    { toMs: 8 },
    { bucket: 'models' },
    { prefix: 'b/' },
    { sentTo: 'west' },
    { seenAt: { site: 'west', fromMs: 0 } },
    { seenAt: { site: 'east', fromMs: 0, toMs: 50 } },
    { newHome: { site: 'east', fromMs: 8 } },
    { limit: 'undo' },
  ];
  for (const other of others) expect(judgeStory({}, { ...failover, ...other })).toEqual(['data']);
});

test('a moved target excuses only the copies of objects that were deleted around the move', () => {
  const move = { limit: 'moved target', bucket: 'runs', fromMs: 5, toMs: 30 } as const;
  const kept = { kind: 'assurance', isAtTarget: true, isPresent: true, deletion: span(20) } as const;
  expect(judgeStory(kept, move)).toEqual([]);
  expect(judgeStory({ ...kept, deletion: span(40) }, move)).toEqual(['status']);
  expect(judgeStory({ ...kept, isAtTarget: false }, move)).toEqual(['status']);
  expect(judgeStory({ kind: 'assurance', isAtTarget: true }, move)).toEqual(['status']);
});

test('two sites must not accept the same conditional create', () => {
  const history = new History();
  const create = { kind: 'write', bucket: 'runs', key: 'a', onlyIf: { value: undefined } } as const;
  history.registers.push({ ...create, site: 'east', value: '1', ...span(10) });
  expect(brokenBy(history)).toEqual([]);
  history.registers.push({ ...create, site: 'west', value: '2', ...span(20) });
  expect(brokenBy(history)).toEqual(['exclusion']);
  history.registers.push({ ...create, site: 'east', value: '0', ...span(1, Infinity) });
  history.excuses.push({ limit: 'forced failover', bucket: 'runs', toMs: 5 });
  expect(brokenBy(history)).toEqual(['exclusion']);
});

test('two clients must not hold a lock at once', () => {
  const history = new History();
  const hold = (fromMs: number, toMs: number) => history.tenures.push({ bucket: 'runs', site: 'east', fromMs, toMs });
  hold(10, 20);
  hold(21, 30);
  expect(brokenBy(history)).toEqual([]);
  hold(29, 40);
  expect(brokenBy(history)).toEqual(['exclusion']);
});

test.each(Object.entries(limits))('the documents tell users about the limit "%s"', async (_, { page, sentence }) => {
  expect(await readFile(root + page, 'utf8')).toContain(sentence);
});
