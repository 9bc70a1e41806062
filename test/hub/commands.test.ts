import { expect, test } from 'vitest';
import { CommandSandbox } from '../support/command-sandbox.ts';
import { runWithText } from '../support/run-command.ts';
import { storeRepository } from './stored-repository.ts';

const model = { type: 'models', id: 'team/model', isPrivate: true } as const;

test('hub token prints what a client needs, also into a pipe', async () => {
  await using sandbox = await CommandSandbox.start();
  await storeRepository(sandbox.api.storage.store, model, { 'config.json': '{}' });
  const print = async (...flags: string[]) =>
    (await runWithText(['hub', 'token', 'bucket', ...flags], sandbox.environment, false)).out;
  const { endpoint, token } = JSON.parse(await print('--json')) as Record<string, string>;
  expect(await print()).toBe(`${token}\n`);
  expect(await print('--export')).toBe(`export HF_ENDPOINT=${endpoint} HF_TOKEN=${token}\n`);
  const headers = { authorization: `Bearer ${token}` };
  expect(await (await fetch(`${endpoint}/team/model/resolve/main/config.json`, { headers })).text()).toBe('{}');
});
