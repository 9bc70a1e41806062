import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { root } from '../../../tools/process.ts';
import { History, type Look, type Sighting, type Span } from './history.ts';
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
    { seenAt: { fromMs: 102 } },
    { limit: 'replaced home' },
    { limit: 'undo' },
  ];
  for (const other of others) expect(judgeStory({}, { ...failover, ...other })).toEqual(['data']);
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

test('two clients must not hold a lock at once, and its tokens must rise', () => {
  const history = new History();
  const hold = (fromMs: number, toMs: number, token = fromMs) =>
    history.tenures.push({ bucket: 'runs', site: 'east', token, askedMs: fromMs, fromMs, toMs });
  hold(10, 20);
  hold(21, 30);
  expect(brokenBy(history)).toEqual([]);
  hold(29, 40);
  expect(brokenBy(history)).toEqual(['exclusion']);
  hold(50, 60, 29);
  expect(brokenBy(history)).toEqual(['exclusion', 'exclusion']);
});

test('a register has one history again after a split', () => {
  const history = new History();
  const register = { bucket: 'runs', key: 'a', site: 'east' };
  const write = (atMs: number, value: string, old?: string) =>
    history.registers.push({ ...register, ...span(atMs), kind: 'write', value, onlyIf: { value: old } });
  history.excuses.push({ limit: 'forced failover', bucket: 'runs', toMs: 15 });
  write(10, 'set aside');
  write(20, 'first');
  write(30, 'second', 'first');
  expect(brokenBy(history)).toEqual([]);
  history.registers.push({ ...register, ...span(40), kind: 'read', value: 'first' });
  expect(brokenBy(history)).toEqual(['exclusion']);
});

test('an overwritten value must not return, unless another writer may not have known it', () => {
  const judgeLooks = (mode: string, ...looks: Partial<Look>[]) => {
    const history = new History();
    const place = { bucket: 'runs', key: 'a', isOrdinary: true };
    if (mode === 'multi-primary') history.multiPrimary.add('runs');
    history.changes.push({ ...place, ...span(10), site: 'east', value: 'old' });
    history.changes.push({ ...place, ...span(20), site: 'west', value: 'new' });
    const read = {
      ...place,
      site: 'west',
      asOfMs: 30,
      returnedMs: 31,
      kind: 'client',
      where: '',
      value: 'old',
    } as const;
    history.looks.push(...looks.map((look) => ({ ...read, ...look })));
    return brokenBy(history);
  };
  expect(judgeLooks('one home', { value: 'new' }, { onlyFrom: 'east' }, { asOfMs: 21 })).toEqual([]);
  expect(judgeLooks('one home', {}, { value: undefined }, { value: 'wrong bytes' })).toEqual(['data', 'data', 'data']);
  expect(judgeLooks('multi-primary', {})).toEqual([]);
  expect(judgeLooks('multi-primary', { asOfMs: 15, returnedMs: 16 }, {})).toEqual(['data']);
});

test.each(Object.entries(limits))('the documents tell users about the limit "%s"', async (_, { page, sentence }) => {
  expect(await readFile(root + page, 'utf8')).toContain(sentence);
});
