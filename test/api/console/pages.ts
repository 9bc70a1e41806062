/** What the tests of the pages Sites, Storage, Backups and Access have in common. */
import { execFile } from 'node:child_process';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import type { S3 } from '@aws-sdk/client-s3';
import { expect } from 'vitest';
import type { AdminClient } from '../../../src/clients/admin/client.ts';
import type { ConsoleBrowser, Key, Visit } from './browser.ts';

/** The harness notices if this runs. The quotes would also end a word of the shell. */
export const markup = `<img src=x onerror=alert(1)>'"$(false)`;

export async function textOf(client: S3, Bucket: string, Key: string): Promise<string | undefined> {
  return (await client.getObject({ Bucket, Key })).Body?.transformToString();
}

/** Opens the menu of a row, such as `volume v1`, and chooses an action. */
export async function choose({ page }: Visit, row: string, action: string): Promise<void> {
  await page.getByRole('button', { name: `Actions for ${row}`, exact: true }).click();
  await page.getByRole('menuitem', { name: action, exact: true }).click();
}

export async function shownCommand({ page }: Visit): Promise<string> {
  return (await page.getByRole('dialog').locator('.command code').last().textContent()) ?? '';
}

/** Submits the open dialog, expects a refusal that names the loss, and accepts it. The dialog stays open. */
export async function acceptLosses({ page }: Visit, confirmName: string, loss: string): Promise<void> {
  const submit = page.getByRole('dialog').locator('button[type=submit]');
  await page.getByLabel('to confirm').fill(confirmName);
  await submit.click();
  await page.getByRole('alert').getByText(loss).waitFor();
  expect(await submit.isDisabled()).toBe(true);
  await page.getByLabel('I accept this').check();
}

/** Closes the open dialog, and runs its command in a real shell. Returns the output. */
export async function runShownCommand(visit: Visit, directory: string): Promise<string> {
  const command = await shownCommand(visit);
  await visit.page.getByRole('button', { name: 'Cancel' }).click();
  const main = join(import.meta.dirname, '../../../src/cli/main.ts');
  const env = { PATH: `${dirname(process.execPath)}:${process.env.PATH}`, COPYSET_DIR: directory, MAIN: main };
  return (await promisify(execFile)('sh', ['-c', `copyset() { node "$MAIN" "$@"; }; ${command}`], { env })).stdout;
}

/** Creates a key for read-only administration, and one that is limited to a prefix. */
export async function createNarrowKeys(admin: AdminClient): Promise<{ readOnly: Key; onePrefix: Key }> {
  const create = (name: string, Action: string, Resource: string) => {
    const policy = JSON.stringify({ Version: '2012-10-17', Statement: [{ Effect: 'Allow', Action, Resource }] });
    return admin.createKey({ name, policy });
  };
  return {
    readOnly: await create('watcher', 'admin:ReadOnly', '*'),
    onePrefix: await create('team-a', 's3:*', 'arn:aws:s3:::runs/team-a/*'),
  };
}

/**
 * Expects that a read-only key sees the text but no action, even if the path links to a dialog, and that a key for one
 * prefix sees neither.
 */
export async function expectLimits(browser: ConsoleBrowser, admin: AdminClient, path: string, text: string) {
  const { readOnly, onePrefix } = await createNarrowKeys(admin);
  for (const key of [readOnly, onePrefix]) {
    await using visit = await browser.open(admin, key, path);
    const main = visit.page.getByRole('main');
    await main
      .getByText(key === readOnly ? text : 'You may not see this')
      .first()
      .waitFor();
    // Permissions are asked for when the data is drawn, and a button would appear with the answer.
    await visit.page.waitForLoadState('networkidle');
    expect(await main.locator('.mantine-Button-root, [aria-haspopup]').count()).toBe(0);
    expect(await visit.page.getByRole('dialog').count()).toBe(0);
    if (key === onePrefix) expect(await main.textContent()).not.toContain(text);
  }
}
