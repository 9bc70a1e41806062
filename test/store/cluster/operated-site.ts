/** A site on etcd with some objects, for tests of what operators do. */

import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, expect, vi } from 'vitest';
import { readLayout } from '../../../src/store/catalog/placement.ts';
import type { ClassLayout } from '../../../src/store/layout/layout.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { type RunningEtcd, startEtcd } from '../../../tools/engines/etcd.ts';
import { runWithText } from '../../support/run-command.ts';
import { whole } from '../../support/whole.ts';
import type { ServedNode } from './served-site.ts';

export const waiting = { timeout: 90_000, interval: 250 };

/** Starts etcd for the tests of a suite. The result gives the URL of a catalog there. */
export function withEtcd(): (name: string) => string {
  let etcd: RunningEtcd;
  beforeAll(async () => {
    etcd = await startEtcd();
  });
  afterAll(() => etcd.stop());
  return (name) => `etcd://${etcd.endpoint}/${name}`;
}

/** Returns the exit code and everything that the command prints. */
export async function commandOn({ directory }: ServedNode, ...args: readonly string[]) {
  const { code, out, err } = await runWithText([...args, '--dir', directory]);
  return { code, text: (out + err).replaceAll(/\s+/g, ' ') };
}

export async function untilSettled(node: Pick<ServedNode, 'status'>, more: object = { problems: [] }): Promise<void> {
  await expect.poll(() => node.status(), waiting).toMatchObject({ safety: whole, isRebalancing: false, ...more });
}

/** The layout of buckets with three copies. */
export async function layoutAt(catalog: string): Promise<ClassLayout> {
  const kv = await openCatalogAt(catalog);
  try {
    return (await readLayout(kv, 3))?.record as ClassLayout;
  } finally {
    await kv.close();
  }
}

/** Stores objects, overwritten versions and a multipart upload. The result checks them through any node. */
export async function fill({ client }: ServedNode): Promise<(node: ServedNode) => Promise<void>> {
  const objects = new Map(Array.from({ length: 60 }, (_, at) => [`object-${at}`, randomBytes(50_000)]));
  await client.createBucket('models');
  const versioning = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  await client.ask({ method: 'PUT', target: '/models?versioning', body: Buffer.from(versioning) });
  await client.put('models', 'object-0', randomBytes(50_000));
  for (const [key, body] of objects) await client.put('models', key, body);
  const parts = [randomBytes(5 * 2 ** 20), randomBytes(50_000)];
  await client.putParts('models', 'in-parts', parts);
  objects.set('in-parts', Buffer.concat(parts));
  return async (node) => {
    for (const [key, body] of objects)
      expect((await node.client.get('models', key))?.body.equals(body), key).toBe(true);
  };
}

/** Reads the status, and tries again while etcd elects a leader. */
export function retrying(node: ServedNode) {
  return () => vi.waitFor(() => node.status(), waiting);
}
