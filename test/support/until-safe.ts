/** The wait that all launchers of sites with several nodes share. */

import { expect } from 'vitest';
import type { AdminClient } from '../../src/clients/admin/client.ts';
import { whole } from './whole.ts';

type Node = { readonly name?: string; readonly admin: AdminClient };

/** Waits until every node says that all nodes are up, all copies exist, and nothing is wrong. */
export async function untilSafe(site: { readonly nodes: readonly Node[] }): Promise<void> {
  const nodes = site.nodes.map(({ name = expect.any(String) }) => ({ name, state: 'up' }));
  const safe = { safety: whole, problems: [], isRebalancing: false, nodes };
  for (const { admin } of site.nodes)
    await expect.poll(() => admin.status(), { timeout: 90_000, interval: 250 }).toMatchObject(safe);
}
