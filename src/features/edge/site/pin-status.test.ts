import { expect, test } from 'vitest';
import { explainUnmet, judgePins, warnAboutPins } from './pin-status.ts';
import type { PinsReport } from './reports.ts';

const complete = { bytes: 10, missingBytes: 0, excessBytes: 0, uncacheableBytes: 0 };
const current: PinsReport = { revision: 'new', listDigest: 'a and b', isFailing: false, list: [complete] };
const lacking = (change: Partial<typeof complete>) => ({
  ...current,
  list: [{ ...complete, missingBytes: 4, ...change }],
});

/** Member `a` has its share, and the arguments describe member `b`. */
function judge(report: PinsReport | undefined, { isSilent = false, named = ['b'] } = {}) {
  const pins = { revision: 'new', list: [{ bucket: 'models', prefix: 'llama/', machines: named, isOnAll: false }] };
  const machines = [
    { name: 'a', isSilent: false, report: current },
    { name: 'b', isSilent, report },
  ];
  return judgePins(pins, { machines, listDigest: 'a and b' });
}

test('a pin is loaded when every member has reported all its bytes', () => {
  expect(judge(current)).toMatchObject([{ state: 'loaded', bytes: 20, missingBytes: 0 }]);
  expect(judge(lacking({}))).toMatchObject([{ state: 'loading', bytes: 20, missingBytes: 4 }]);
});

test('a forged report cannot make the progress negative', () => {
  expect(judge(lacking({ missingBytes: 1_000 }))).toMatchObject([{ bytes: 20, missingBytes: 10 }]);
});

test.each([{ revision: 'old' }, { listDigest: 'a, b and c' }, { list: [] }])(
  'a report with %j says nothing',
  (change) => {
    expect(judge({ ...current, ...change })).toMatchObject([{ state: 'loading', waitsFor: ['b'] }]);
  },
);

test.each([
  ['silent on b', judge(current, { isSilent: true })],
  ['no longer has dropped', judge(current, { named: ['dropped'] })],
  ['full on b', judge(lacking({ excessBytes: 4 }))],
  ['fails on b', judge({ ...lacking({}), isFailing: true })],
  ['Loading fails on b', judge({ ...current, list: [], isFailing: true })],
  ['encrypted', judge(lacking({ uncacheableBytes: 4 }))],
])('an unmet pin says why: %s', (reason, pins) => {
  expect(pins).toMatchObject([{ state: 'unmet' }]);
  expect(pins.map(explainUnmet)).toEqual([expect.stringContaining(reason)]);
});

test('status warns about a pin whose machine has left the list, as no other warning names that machine', () => {
  const pins = judge(current, { named: ['dropped'] });
  expect(warnAboutPins({ name: 'gpu', buckets: [], state: 'connected', pins })).toHaveLength(1);
});
