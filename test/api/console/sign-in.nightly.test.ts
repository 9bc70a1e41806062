/** Signing in and out in Chromium, and what a page of another origin can do with the session. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { S3Client } from '../../support/client.ts';
import { type DevProcess, startDev } from '../../support/dev-process.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';

const browser = useBrowser();

describe.skipIf(noBrowser)(`signing in${needsBrowser}`, () => {
  let folder: string;
  let dev: DevProcess;
  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-console-'));
    dev = await startDev(folder);
  });
  afterAll(async () => {
    await dev.end('SIGKILL');
    await rm(folder, { recursive: true });
  });

  test('the link that the start prints signs in once, and leaves no secret in the browser', async () => {
    const { consoleLink } = dev.ready as { readonly consoleLink?: string };
    await using visit = await browser.open(dev.ready.admin, undefined, consoleLink);
    await visit.page.getByRole('status', { name: 'Safety' }).waitFor();
    expect(visit.page.url()).toBe(`${visit.origin}/`);
    expect(await visit.page.evaluate('document.cookie + localStorage.length + sessionStorage.length')).toBe('00');

    await using second = await browser.open(dev.ready.admin, undefined, consoleLink);
    await second.page.getByRole('alert').getByText('used before').waitFor();
  });

  test('the S3 endpoint leads to the form, which works with the keyboard alone', async () => {
    const { endpoint, admin, accessKeyId, secretAccessKey } = dev.ready;
    await using visit = await browser.open(admin, undefined, endpoint);
    const { page } = visit;
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    await page.goto('/access');
    await page.getByLabel('Access key').waitFor();
    await page.keyboard.press('Tab');
    await page.keyboard.type(accessKeyId);
    await page.keyboard.press('Tab');
    await page.keyboard.type('wrong\n');
    await page.getByRole('alert').getByText('secret is wrong').waitFor();
    await visit.review('sign-in');
    await page.getByLabel('Secret key').fill(secretAccessKey);
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'Access', level: 1 }).waitFor();

    await page.getByRole('link', { name: 'Overview' }).press('Enter');
    const opener = page.getByRole('button', { name: 'Verify all copies' });
    await opener.press('Enter');
    await page.getByRole('dialog').locator(':focus').waitFor();
    await page.keyboard.press('Escape');
    await opener.and(page.locator(':focus')).waitFor();

    await page.getByRole('button', { name: 'Sign out' }).press('Enter');
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
  });

  test('the session ends when its key is disabled', async () => {
    const admin = connectAdmin(folder);
    const Statement = [{ Effect: 'Allow', Action: 'admin:ReadOnly', Resource: '*' }];
    const key = await admin.createKey({ name: 'leaver', policy: JSON.stringify({ Version: '2012-10-17', Statement }) });
    await using visit = await browser.open(admin, key);
    await visit.page.getByRole('status', { name: 'Safety' }).waitFor();
    await admin.setKey({ accessKeyId: key.accessKeyId, enabled: false });
    await visit.page.getByRole('alert').getByText('key or role was disabled').waitFor();
    await visit.review('session-ended');
  });

  test('a tab says that the user has signed out in another one', async () => {
    await using visit = await browser.open(dev.ready.admin, dev.ready);
    await visit.page.getByRole('status', { name: 'Safety' }).waitFor();
    const other = await visit.page.context().newPage();
    await other.goto('/');
    await other.getByRole('button', { name: 'Sign out' }).click();
    await visit.page.getByRole('alert').getByText('You have signed out').waitFor();
  });

  test('an uploaded page on the S3 port, which gets the same cookies, cannot use the session', async () => {
    const { admin, endpoint } = dev.ready;
    using s3 = new S3Client(dev.ready);
    await s3.createBucket('pages');
    await s3.put('pages', 'victim', Buffer.from('secret'));
    const script = `
      const send = (path, init) => fetch('${admin}' + path, { credentials: 'include', ...init }).then((r) => r.text());
      Promise.allSettled([
        send('/v1/createBucket', { method: 'POST', mode: 'no-cors', body: '{"bucket":"forged"}' }),
        send('/s3?target=%2Fpages%2Fvictim', { method: 'DELETE' }),
        send('/s3?target=%2Fpages%2Fvictim%3Fuploads', { method: 'POST', mode: 'no-cors' }),
        send('/s3?target=%2Fpages%2Fvictim'),
      ]).then((results) => (document.body.textContent = 'done ' + results.map(({ value }) => value).join('')));`;
    const html = Buffer.from(`<body><script>${script}</script></body>`);
    await s3.ask({ method: 'PUT', target: '/pages/attack', body: html, headers: [['content-type', 'text/html']] });
    const Statement = [
      { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::pages/attack' },
    ];
    const policy = Buffer.from(JSON.stringify({ Version: '2012-10-17', Statement }));
    await s3.ask({ method: 'PUT', target: '/pages?policy', body: policy });

    await using visit = await browser.open(admin, dev.ready, `${endpoint}/pages/attack`);
    expect(await visit.page.getByText(/^done/).textContent()).not.toContain('secret');
    expect((await connectAdmin(folder).listBuckets()).map(({ name }) => name)).toEqual(['pages']);
    expect((await s3.get('pages', 'victim'))?.body.toString()).toBe('secret');
    expect((await s3.ask({ method: 'GET', target: '/pages?uploads' })).body.toString()).not.toContain('<Upload>');
  });
});
