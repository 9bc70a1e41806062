import { expect, test } from 'vitest';
import { acceptedRules } from './lifecycle-rules.ts';

const rulesOf = (actions: string) =>
  `<LifecycleConfiguration><Rule><ID>a</ID><Status>Enabled</Status>${actions}</Rule></LifecycleConfiguration>`;
const move = (when: string, to = 'STANDARD_IA', name = 'Transition') =>
  `<${name}>${when}<StorageClass>${to}</StorageClass></${name}>`;
const days = (count: number) => `<Days>${count}</Days>`;
const date = (year: number) => `<Date>${year}-01-01T00:00:00Z</Date>`;
const oldMove = (count: number, to?: string) =>
  move(`<NoncurrentDays>${count}</NoncurrentDays>`, to, 'NoncurrentVersionTransition');

test.each([
  ['ages', move(days(100), 'GLACIER') + move(days(30), 'ONEZONE_IA'), move(days(30))],
  ['dates', move(date(2031), 'GLACIER') + move(date(2030), 'COLD'), move(date(2030))],
  ['both kinds', oldMove(9, 'A') + oldMove(2, 'B') + move(days(5), 'A'), move(days(5)) + oldMove(2)],
  ['no age', move(days(1), 'A') + move('', 'B'), move(days(0))],
])('of transitions with %s, the earliest leads to the cold placement', (_, actions, wanted) => {
  expect(acceptedRules(rulesOf(actions), { withTransitions: true }).document).toBe(rulesOf(wanted));
});

test('without transitions, the rest of a rule stays', () => {
  const expiry = `<Expiration>${days(9)}</Expiration>`;
  expect(acceptedRules(rulesOf(move(days(1), 'COLD') + expiry), { withTransitions: false })).toEqual({
    document: rulesOf(expiry),
    leftOut: [],
    transitions: ['Transition to COLD in rule a'],
  });
  expect(acceptedRules(rulesOf(move(days(1))), { withTransitions: false }).document).toBeUndefined();
});
