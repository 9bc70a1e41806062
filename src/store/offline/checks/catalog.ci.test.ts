import { existsSync } from 'node:fs';
import { afterEach, expect, test, vi } from 'vitest';
import { startEtcd, whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { checkCatalog } from './catalog.ts';

const missing = whyNoEtcd() ?? (existsSync('/usr/bin/etcd') ? undefined : "Debian 12's etcd-server is not installed");

afterEach(() => vi.unstubAllEnvs());

async function diagnose() {
  await using stack = new AsyncDisposableStack();
  const { endpoint } = stack.adopt(await startEtcd(), (etcd) => etcd.stop());
  return await checkCatalog({ catalog: `etcd://${endpoint}/copyset` });
}

test("doctor accepts the etcd of the packages, and refuses Debian 12's", async ({ skip }) => {
  skip(missing !== undefined, `skipped: ${missing}`);
  expect(await diagnose()).toMatchObject([{ state: 'ok' }, { message: expect.stringContaining('no redundancy') }]);
  vi.stubEnv('PATH', '/usr/bin');
  expect(await diagnose()).toMatchObject([
    { state: 'problem', message: expect.stringMatching(/3\.4\..* too old\. Upgrade/) },
  ]);
});
