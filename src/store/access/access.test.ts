import { expect, test } from 'vitest';
import { actions, emptyContext } from '../../contracts/policy/action.ts';
import { anonymous, rootCredentials, rootIdentity } from './credentials.ts';
import { decide } from './decide.ts';

const key = { accessKeyId: 'AKIDEXAMPLE', secretAccessKey: 'secret' };

test('without a policy only the root user may do anything', () => {
  for (const action of actions) {
    expect(
      decide(rootIdentity(key.accessKeyId), action, {
        resource: { bucket: 'b', key: 'k' },
        policy: undefined,
        context: emptyContext,
      }),
    ).toBe('allow');
    expect(
      decide(anonymous, action, { resource: { bucket: 'b', key: 'k' }, policy: undefined, context: emptyContext }),
    ).toBe('deny');
  }
});

test('root credentials are found by their exact id only', async () => {
  const credentials = rootCredentials(key);
  expect(await credentials.find('AKIDEXAMPLE')).toEqual({ ...key, identity: rootIdentity('AKIDEXAMPLE') });
  expect(await credentials.find('akidexample')).toBeUndefined();
  expect(await credentials.find('')).toBeUndefined();
});
