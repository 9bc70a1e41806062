import { expect, test, vi } from 'vitest';
import { StepBudget } from '../../contracts/policy/step-budget.ts';
import { anonymous } from '../../store/access/credentials.ts';
import { HeaderFields } from './request.ts';
import { contextOf, type Sender } from './sender-context.ts';

test('a header is decoded once for all decisions of a request', () => {
  const headers = new HeaderFields(['referer', '\xc3\xa9']);
  const get = vi.spyOn(headers, 'get');
  const sender: Sender = {
    head: { method: 'GET', target: '/', headers },
    query: new Map(),
    identity: anonymous,
    seed: undefined,
    mode: { kind: 'unsigned' },
    client: { address: '192.0.2.1', isSecure: false },
    nowMs: 0,
    accountId: '',
    steps: new StepBudget(),
  };
  expect([1, 2].map(() => contextOf(sender, {})('aws:Referer'))).toEqual(['é', 'é']);
  expect(get).toHaveBeenCalledTimes(1);
});
