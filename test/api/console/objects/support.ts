/** Helpers for the tests of the pages Objects and Bucket settings. */
import type { S3 } from '@aws-sdk/client-s3';
import type { Page } from 'playwright-core';
import { expect } from 'vitest';
import type { Visit } from '../browser.ts';

/** Completes the open dialog: with its button, or by running the command that it shows. */
export type Complete = (label: string, name?: string) => Promise<void>;

/** A string that runs a script if it is ever parsed as HTML. The harness reports the dialog. */
export const script = '<img src=x onerror=alert(1)>';

export function click({ page }: Visit, name: string): Promise<void> {
  return page.getByRole('button', { name, exact: true }).click();
}

export function linkTo({ page }: Visit, name: string) {
  return page.getByRole('main').getByRole('link', { name, exact: true });
}

export function pathOf(bucket: string, view: Readonly<Record<string, string>>): string {
  return `/objects/${bucket}?${new URLSearchParams(view).toString()}`;
}

/** Returns undefined if the object does not exist. */
export async function contentOf(s3: S3, Bucket: string, Key: string): Promise<string | undefined> {
  try {
    return await (await s3.getObject({ Bucket, Key })).Body?.transformToString();
  } catch (error) {
    expect(error).toMatchObject({ name: 'NoSuchKey' });
    return undefined;
  }
}

export async function choose(visit: Visit, button: string, files: Parameters<Page['setInputFiles']>[1]): Promise<void> {
  const [chooser] = await Promise.all([visit.page.waitForEvent('filechooser'), click(visit, button)]);
  await chooser.setFiles(files);
}

/** Returns the S3 path and query of a request of the page, or an empty string for any other request. */
export function targetOf(url: string | URL): string {
  return new URL(url).searchParams.get('target') ?? '';
}

/** Returns a list to which every later S3 request of the page is added, as its method and target. */
export function recordRequests({ page }: Visit): string[] {
  const requests: string[] = [];
  page.on('request', (request) => {
    if (targetOf(request.url()) !== '') requests.push(`${request.method()} ${targetOf(request.url())}`);
  });
  return requests;
}

export function safetensors(header: object, dataBytes: number): Buffer {
  const json = Buffer.from(JSON.stringify(header));
  const length = Buffer.alloc(8);
  length.writeBigUInt64LE(BigInt(json.length));
  return Buffer.concat([length, json, Buffer.alloc(dataBytes)]);
}
