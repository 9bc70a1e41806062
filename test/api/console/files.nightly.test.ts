/** How the built files of the console are served. */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { Pages } from '../../../src/api/console/pages.ts';
import { visitOf } from '../../../src/api/console/visit.ts';
import { TrustedProxies } from '../../../src/api/s3/trusted-proxies.ts';
import { listen, stopListening, urlOf } from '../../../src/base/net/http-listener.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { statusOf } from '../../../src/contracts/admin/wire.ts';
import { HttpBrowser } from './http-browser.ts';

test('the page has a new nonce each time, assets are compressed and cached, and no other file is served', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-pages-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const pages = new Pages({ files: join(folder, 'dist'), random: systemRandom });
  const server = await listen(
    (request, response) =>
      pages
        .serve(visitOf(request, new TrustedProxies([])), response)
        .catch((error: unknown) => void response.writeHead(statusOf(error)).end()),
    { host: '127.0.0.1', port: 0 },
  );
  onTestFinished(() => stopListening(server));
  const get = (path: string, headers = {}) => new HttpBrowser(urlOf(server)).send(path, { headers });
  expect(await get('/')).toMatchObject({ status: 503, text: expect.stringContaining('node console/build.ts') });

  await mkdir(join(folder, 'dist/assets'), { recursive: true });
  const names = ['secret.txt', 'dist/.sources', 'dist/assets/a.js', 'dist/assets/a.js.br', 'dist/assets/a.js.gz'];
  for (const name of names) await writeFile(join(folder, name), name);
  await writeFile(join(folder, 'dist/index.html'), 'CSP_NONCE');
  const [first, deep] = [await get('/'), await get('/objects/my.bucket?key=a.js', { accept: 'text/html' })];
  expect(first.text).not.toBe(deep.text);
  for (const part of [`style-src 'self' 'nonce-${deep.text}';`, "script-src 'self';", "frame-ancestors 'none'"])
    expect(deep.headers['content-security-policy']).toContain(part);

  for (const [accepted, suffix, encoding] of [
    ['gzip, br', '.br', 'br'],
    ['gzip', '.gz', 'gzip'],
    ['identity', '', undefined],
  ]) {
    const { text, headers } = await get('/assets/a.js', { 'accept-encoding': accepted });
    expect([text, headers['content-encoding']]).toEqual([`dist/assets/a.js${suffix}`, encoding]);
    expect(`${headers['content-type']} ${headers['cache-control']}`).toMatch(/^text\/javascript.* immutable$/);
  }
  for (const path of ['/../secret.txt', '/assets/..%2F..%2Fsecret.txt', '/.sources', '/index.html', '/assets/b.js'])
    expect((await get(path)).status, path).toBe(404);
});
