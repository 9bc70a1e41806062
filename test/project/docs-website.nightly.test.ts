/** Builds and serves the documentation as `npm run docs:view` does, and reads it in Chromium. */
import { type ChildProcess, spawn } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseHTML } from 'linkedom';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { shell } from '../../deploy/release/programs.ts';
import { root } from '../../tools/process.ts';
import { launchChromium, needsBrowser, noBrowser } from '../api/console/browser.ts';
import { releaseFile } from './deploy/release-files.ts';

const buildTimeoutMs = 600_000;
let htmlFolder: string;

function waitForOrigin(server: ChildProcess): Promise<string> {
  return new Promise((resolve, reject) => {
    let output = '';
    server.stdout?.on('data', (chunk) => {
      output += chunk;
      const origin = /Open (http:\S+)\/ /.exec(output)?.[1];
      if (origin !== undefined) resolve(origin);
    });
    server.on('exit', () => reject(new Error(`the website was not served:\n${output}`)));
  });
}

function readPage(path: string) {
  const { document } = parseHTML(readFileSync(join(htmlFolder, path), 'utf8'));
  const values = (selector: string, attribute: string): string[] =>
    [...document.querySelectorAll(selector)].map((element) => element.getAttribute(attribute));
  return {
    anchors: values('[id]', 'id'),
    links: values('a[href]', 'href'),
    resources: [...values('[src]', 'src'), ...values('link', 'href')],
    content: String(document.querySelector('.vp-doc')?.innerHTML ?? ''),
  };
}

describe.skipIf(noBrowser)(`the documentation website${needsBrowser}`, () => {
  let server: ChildProcess | undefined;
  let browser: Browser | undefined;
  let origin: string;
  let page: Page;
  let pages: Map<string, ReturnType<typeof readPage>>;
  const problems: string[] = [];

  beforeAll(async () => {
    htmlFolder = await mkdtemp(join(tmpdir(), 'copyset-website-'));
    await shell(htmlFolder, 'tar -xzf "$1" --strip-components=1', await releaseFile('docs', htmlFolder));
    const args = [`${root}tools/docs/website/main.ts`, '--view', '--port', '0', '--built', htmlFolder];
    server = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'], env: { PATH: process.env.PATH } });
    origin = await waitForOrigin(server);
    pages = new Map(globSync('**/*.html', { cwd: htmlFolder }).map((path) => [`/${path}`, readPage(path)]));
    browser = await launchChromium();
    page = await browser.newPage({ baseURL: origin, viewport: { width: 360, height: 740 }, reducedMotion: 'reduce' });
    page.on('pageerror', (error) => problems.push(error.message));
    page.on('request', (request) => {
      if (new URL(request.url()).origin !== origin) problems.push(`external request: ${request.url()}`);
    });
    page.on('response', (response) => {
      if (response.status() >= 400) problems.push(`not found: ${response.url()}`);
    });
  }, buildTimeoutMs);

  afterEach(() => expect(problems.splice(0)).toEqual([]));

  afterAll(async () => {
    server?.kill();
    await browser?.close();
    await rm(htmlFolder, { recursive: true });
  });

  test('all links and resources of all pages exist', () => {
    const files = new Set(globSync('**', { cwd: htmlFolder }).map((path) => `/${path}`));
    for (const [path, { links, resources }] of pages) {
      const broken = links.filter((link) => {
        const url = new URL(link, origin + path);
        if (url.origin !== origin) return false;
        const target = pages.get(url.pathname.replace(/\/$/, '/index.html'));
        return target === undefined || (url.hash !== '' && !target.anchors.includes(decodeURI(url.hash.slice(1))));
      });
      const missing = resources.filter((url) => !url.startsWith('data:') && !files.has(url));
      expect.soft([...broken, ...missing], path).toEqual([]);
    }
  });

  test('a search leads to a guide', async () => {
    await page.goto('/', { waitUntil: 'networkidle' });
    await page.getByRole('button', { name: 'Search' }).click();
    await page.locator('#localsearch-input').fill('broken disk');
    await page.locator('a.result').first().click();
    await page.waitForURL('**/replace-a-disk.html#replace-a-broken-disk');
    await page.getByRole('heading', { name: 'Replace a broken disk' }).waitFor();
  });

  test.each([
    ['disk full', 'replace-a-disk.html'],
    ['node is down', 'change-nodes.html'],
    ['renew certificate', 'configure.html'],
    ['leaked key', 'replace-secrets.html'],
  ])('the first result for "%s" is its guide', async (query, guide) => {
    await page.goto('/', { waitUntil: 'networkidle' });
    await page.getByRole('button', { name: 'Search' }).click();
    await page.locator('#localsearch-input').fill(query);
    const firstResult = () => page.locator('a.result').first().getAttribute('href');
    await expect.poll(firstResult, { timeout: 20_000 }).toContain(guide);
  });

  test('a phone shows at which site each command of the runbook runs, and splits no flag', async () => {
    await page.goto('/docs/operating/failover.html');
    const textsOf = (selector: string, condition: string) =>
      page.evaluate(`[...document.querySelectorAll('${selector}')].filter(${condition}).map((e) => e.textContent)`);
    const isCutCommand = '(e) => e.textContent.includes("copyset ") && e.scrollWidth > e.clientWidth';
    expect.soft(await textsOf('.vp-doc pre', isCutCommand)).toEqual([]);
    // In a narrow column, some flag is sure to meet the end of a line.
    await page.addStyleTag({ content: '.vp-doc { width: 150px }' });
    expect.soft(await textsOf('.vp-doc p > code', '(e) => e.getClientRects().length > 1')).toEqual([]);
  });

  test('diagrams are drawn', async () => {
    await page.goto('/docs/operating/sites.html');
    expect(await page.evaluate('document.querySelector(".diagram img").naturalWidth')).toBeGreaterThan(0);
  });

  test('a link to a source file shows the file', async () => {
    await page.goto('/docs/design/commits.html');
    await page.getByRole('link', { name: 'the check' }).first().click();
    await page.getByRole('heading', { name: 'src/store/catalog/plan-versions.ts' }).waitFor();
    const source = readFileSync(`${root}src/store/catalog/plan-versions.ts`, 'utf8');
    expect(await page.locator('.vp-doc pre').textContent()).toBe(source.trimEnd());
  });

  test('no page scrolls sideways on a phone', async () => {
    await page.goto('/', { waitUntil: 'networkidle' });
    // All pages have the same frame, and replacing its content is much cheaper than loading each page.
    for (const [path, { content }] of pages) {
      const width = await page.evaluate(`
        document.querySelector('.vp-doc').innerHTML = ${JSON.stringify(content)};
        Promise.all([...document.images].map((image) => image.decode()))
          .then(() => document.documentElement.scrollWidth)`);
      expect.soft(width, path).toBe(page.viewportSize()?.width);
    }
  });
});
