/**
 * Opens the console in a real Chromium. A test fails if a page throws, opens a native dialog, violates the content
 * security policy, or asks another origin for anything.
 *
 *     const browser = useBrowser();
 *     test.skipIf(noBrowser)('...', async () => {
 *       await using visit = await browser.open(site.admin, site.server.credentials, '/storage');
 *       await visit.page.getByRole('button', { name: 'Scrub' }).click();
 *       await visit.review('storage');
 *     });
 *
 * Set CONSOLE_SCREENSHOTS to a directory to get a picture of every reviewed page in both themes, wide and narrow.
 */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { AxeBuilder } from '@axe-core/playwright';
import { type Browser, chromium, type Page } from 'playwright-core';
import { afterAll, beforeAll, expect } from 'vitest';
import { buildConsole } from '../../../console/build.ts';
import type { AdminClient } from '../../../src/clients/admin/client.ts';
import { consolePaths } from '../../../src/contracts/admin/console-contract.ts';

export type Key = { readonly accessKeyId: string; readonly secretAccessKey: string };

const executablePath = (process.env.PATH ?? '')
  .split(delimiter)
  .flatMap((directory) =>
    ['chromium-headless-shell', 'chromium', 'chromium-browser', 'google-chrome'].map((name) => join(directory, name)),
  )
  .find((path) => existsSync(path));

const narrow = { width: 390, height: 800 };

/** A script that lists what reaches beyond the sides of the screen. */
const findOverflows = `(() => {
  const isOutside = (element) => {
    const { left, right, width } = element.getBoundingClientRect();
    return width > 0 && (left < 0 || right > innerWidth + 0.5);
  };
  const nameOf = (element) => element.ariaLabel ?? element.textContent.slice(0, 60);
  const frames = [document.documentElement, ...document.querySelectorAll('[role=dialog]')];
  const buttons = document.querySelectorAll('td :is(button, .mantine-Button-root, .mantine-ActionIcon-root)');
  return [
    ...frames
      .filter((frame) => frame.scrollWidth > frame.clientWidth)
      .map((frame) => 'scrolls sideways: ' + nameOf([...frame.querySelectorAll('*')].findLast(isOutside) ?? frame)),
    ...[...buttons].filter(isOutside).map((button) => 'off the screen: ' + nameOf(button)),
  ];
})()`;

export const noBrowser = executablePath === undefined;

/** The end of a suite's name, so that a skipped test says why. */
export const needsBrowser = noBrowser ? ' (needs Chromium in PATH)' : '';

export function launchChromium(): Promise<Browser> {
  if (executablePath === undefined) throw new Error('Chromium is not in PATH');
  return chromium.launch({ executablePath, args: ['--disable-gpu'] });
}

export type ConsoleBrowser = {
  /** Signs in with the key, unless it is undefined, and opens the path in a new browser profile. */
  open(server: string | Pick<AdminClient, 'status'>, key: Key | undefined, path?: string): Promise<Visit>;
};

/** Builds the console and starts one browser for all tests of the file. */
export function useBrowser(): ConsoleBrowser {
  let browser: Browser | undefined;
  beforeAll(async () => {
    if (executablePath === undefined) return;
    [browser] = await Promise.all([launchChromium(), buildConsole()]);
  });
  afterAll(() => browser?.close());
  return {
    async open(server, key, path = '/') {
      const origin = typeof server === 'string' ? server : ((await server.status()).admin as string);
      const options = { baseURL: origin, viewport: { width: 1280, height: 800 }, ignoreHTTPSErrors: true };
      const context = await (browser as Browser).newContext({ ...options, reducedMotion: 'reduce' });
      context.setDefaultTimeout(30_000);
      if (key !== undefined) {
        const data = { accessKeyId: key.accessKeyId, secretAccessKey: key.secretAccessKey };
        const headers = { origin, 'sec-fetch-site': 'same-origin' };
        const response = await context.request.post(consolePaths.session, { data, headers });
        expect(response.status(), await response.text()).toBe(200);
      }
      const visit = new Visit(await context.newPage(), origin);
      await visit.page.goto(path);
      return visit;
    },
  };
}

/** One user's browser window. `await using` closes it, and fails if there were incidents. */
export class Visit implements AsyncDisposable {
  readonly page: Page;
  readonly origin: string;
  /** What a correct page never does. A test that provokes one of these removes it from the list. */
  readonly incidents: string[] = [];

  constructor(page: Page, origin: string) {
    this.page = page;
    this.origin = origin;
    page.on('pageerror', (error) => this.incidents.push(`error: ${error.stack}`));
    page.on('dialog', (dialog) => {
      if (dialog.type() !== 'beforeunload') this.incidents.push(`dialog: ${dialog.message()}`);
      void dialog.accept();
    });
    page.on('console', (message) => {
      if (message.text().includes('Content Security Policy')) this.incidents.push(message.text());
    });
    page.on('request', (request) => {
      const isOwn = request.isNavigationRequest() || [origin, 'null'].includes(new URL(request.url()).origin);
      if (!isOwn && page.url().startsWith(origin)) this.incidents.push(`request to ${request.url()}`);
    });
  }

  /** Returns the `Section` with this title. */
  section(name: string | RegExp) {
    return this.page.getByRole('region', { name });
  }

  /** Completes the open `ActionDialog`, and waits until it has closed. `name` confirms a destructive action. */
  async confirm(label: string, name?: string): Promise<void> {
    const button = this.page.getByRole('dialog').locator('button[type=submit]', { hasText: label });
    if (name !== undefined) await this.page.getByLabel('to confirm').fill(name);
    await button.click();
    await button.waitFor({ state: 'detached' });
  }

  /**
   * Expects that axe finds no violation of WCAG AA in either theme, and that the page and the buttons of its rows fit
   * the screen of a phone. `name` is for the screenshots.
   */
  async review(name: string): Promise<void> {
    await this.page.getByRole('status', { name: 'Loading' }).first().waitFor({ state: 'detached' });
    for (const colorScheme of ['dark', 'light'] as const) {
      await this.#useTheme(colorScheme);
      await this.#photograph(name, colorScheme);
      // Only the colors differ between the themes, and the other rules take most of the time.
      const axe = new AxeBuilder({ page: this.page }).setLegacyMode();
      if (colorScheme === 'dark') axe.withRules(['color-contrast']);
      else axe.withTags(['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa']);
      const found = (await axe.analyze()).violations.flatMap(({ id, nodes }) =>
        nodes.map(({ html, failureSummary }) => `${id}: ${html} ${failureSummary}`),
      );
      expect(found, `${name} in the ${colorScheme} theme`).toEqual([]);
    }
    await this.#reviewNarrow(name);
  }

  async #reviewNarrow(name: string): Promise<void> {
    const before = this.page.viewportSize() ?? narrow;
    await this.page.setViewportSize(narrow);
    for (const colorScheme of ['dark', 'light'] as const) await this.#photograph(`${name}-narrow`, colorScheme);
    const message = `${name} at ${narrow.width} px`;
    await expect.poll(() => this.page.evaluate(findOverflows), { message, timeout: 5000 }).toEqual([]);
    await this.page.setViewportSize(before);
  }

  async #useTheme(colorScheme: 'dark' | 'light'): Promise<void> {
    await this.page.emulateMedia({ colorScheme });
    await this.page.locator(`html[data-mantine-color-scheme=${colorScheme}]`).waitFor();
    const isFading = 'document.getAnimations().some((each) => each instanceof CSSTransition)';
    await expect.poll(() => this.page.evaluate(isFading)).toBe(false);
  }

  async #photograph(name: string, colorScheme: 'dark' | 'light'): Promise<void> {
    const directory = process.env.CONSOLE_SCREENSHOTS;
    if (!directory) return;
    await this.#useTheme(colorScheme);
    const fullPage = (await this.page.getByRole('dialog').count()) === 0;
    await this.page.screenshot({ path: join(directory, `${name}-${colorScheme}.png`), fullPage, caret: 'initial' });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.page.context().close();
    expect(this.incidents).toEqual([]);
  }
}
