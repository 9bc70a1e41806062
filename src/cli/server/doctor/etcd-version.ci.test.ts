import { existsSync } from 'node:fs';
import { afterEach, expect, test, vi } from 'vitest';
import { startEtcd, whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { checkCatalog } from './catalog.ts';

const missing = whyNoEtcd() ?? (existsSync('/usr/bin/etcd') ? undefined : "Debian 12's etcd-server is not installed");

afterEach(() => vi.unstubAllEnvs());

async function warningsAboutSupport() {
  await using stack = new AsyncDisposableStack();
  const { endpoint } = stack.adopt(await startEtcd(), (etcd) => etcd.stop());
  const found = await checkCatalog({ catalog: `etcd://${endpoint}/copyset` });
  expect(found[0]).toMatchObject({ state: 'ok' });
  return found.filter(({ message }) => message.includes('not supported'));
}

test("doctor accepts the etcd of the packages, and warns about Debian 12's", async ({ skip }) => {
  skip(missing !== undefined, `skipped: ${missing}`);
  expect(await warningsAboutSupport()).toEqual([]);
  vi.stubEnv('PATH', '/usr/bin');
  expect(await warningsAboutSupport()).toMatchObject([{ state: 'warning', message: expect.stringMatching(/3\.4\./) }]);
});
