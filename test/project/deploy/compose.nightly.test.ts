/** Compose and HAProxy accept the files of deploy/compose. */
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { describeClient, findProgram, output } from '../../api/s3/stock-clients/support/presence.ts';

const folder = fileURLToPath(new URL('../../../deploy/compose/', import.meta.url));
const secrets = { COPYSET_ROOT_SECRET_KEY: 'root-secret', COPYSET_SITE_KEY: 'site-key' };

describeClient('docker-compose', findProgram('docker-compose'), ({ path }) => {
  test.each([
    ['one-machine.yaml', ['copyset']],
    ['site.yaml', ['copyset1', 'copyset2', 'copyset3', 'haproxy']],
  ])('accepts %s', async (file, services) => {
    const environment = { ...process.env, ...secrets };
    const text = await output(path, ['-f', `${folder}${file}`, 'config'], environment);
    expect(Object.keys((parse(text) as { services: object }).services).toSorted()).toEqual(services);
  });
});

describeClient('HAProxy', findProgram('haproxy'), ({ path }) => {
  test('accepts the configuration', () => output(path, ['-c', '-f', `${folder}haproxy.cfg`], process.env));
});
