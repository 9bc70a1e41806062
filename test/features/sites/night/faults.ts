/** The faults of a night, for a protected pair on real or simulated machines. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type { AnyMachine } from '../../../store/cluster/machines/machine.ts';
import type { SiteNetwork } from '../../../store/cluster/machines/network.ts';
import { patiently } from '../../../store/cluster/machines/site.ts';
import { machinesOf, type Site, type SiteNode } from '../../../support/machine-sites.ts';
import { trace } from '../../../support/seeds.ts';
import type { MixedClients } from './mixed-clients.ts';
import { bucket } from './subjects.ts';

export type Pair = {
  readonly sites: readonly [Site, Site];
  readonly arbiter: AnyMachine;
  /** The machine of the stock clients, if there is one. The mixed clients reach every machine whatever is cut. */
  readonly clients?: AnyMachine;
  readonly network: Pick<SiteNetwork, 'cut' | 'heal'>;
};

export type Fault = {
  /** After a kill, the machines refuse connections. After a power cut they are silent. A partition spares clients. */
  readonly kind: 'kill' | 'power cut' | 'partition' | 'cut link';
  readonly of: 'active site' | 'standby';
};

/** A fault lasts at least this long, so that the other site goes on alone, and a cut-off one could answer stale. */
const minFaultMs = 15_000;

/** Waits until all nodes agree on the active site, and on the roles of the bucket. Returns that site first. */
export async function untilProtected({ sites }: Pair): Promise<[active: Site, standby: Site]> {
  const viewOf = async (node: SiteNode) => {
    const { activeSite } = await node.admin.listSites({}, { signal: AbortSignal.timeout(10_000) });
    const { home, standby } = (await node.replication()).find((each) => each.bucket === bucket) ?? {};
    return `active ${activeSite}, home ${home}, standby ${standby?.state}`;
  };
  let views: string[] = [];
  const ask = async () => (views = [...new Set(await Promise.all(sites.flatMap(({ nodes }) => nodes).map(viewOf)))]);
  await expect.poll(ask, patiently).toEqual([expect.stringMatching(/^active (\w+), home \1, standby ready$/)]);
  const [first, second] = sites;
  return views[0]?.startsWith(`active ${first.name},`) ? [first, second] : [second, first];
}

/**
 * Causes the fault as soon as the pair is protected, and ends it when all kinds of changes work again and `meanwhile`
 * has resolved. Nobody runs a command.
 */
export async function survive(
  pair: Pair,
  fault: Fault,
  mixed: MixedClients,
  meanwhile?: (active: Site) => Promise<void>,
) {
  const { network, arbiter, clients } = pair;
  const [active, standby] = await untilProtected(pair);
  const [lost, survivor] = fault.of === 'active site' ? [active, standby] : [standby, active];
  const successor = fault.kind === 'cut link' ? active : survivor;
  const outside = {
    kill: [],
    'cut link': machinesOf(survivor),
    partition: [...machinesOf(survivor), arbiter],
    'power cut': [...machinesOf(survivor), arbiter, ...(clients === undefined ? [] : [clients])],
  }[fault.kind];
  const isKilled = fault.kind === 'kill' || fault.kind === 'power cut';

  trace(`${fault.kind} of ${lost.name}, the ${fault.of}, at ${(performance.now() / 1000).toFixed(3)} s`);
  if (outside.length > 0) await network.cut(machinesOf(lost), outside);
  if (isKilled) await Promise.all(machinesOf(lost).map((machine) => machine.killPrograms()));
  await sleep(minFaultMs);
  await mixed.progress(2);
  await meanwhile?.(successor);

  trace(`the fault ends at ${(performance.now() / 1000).toFixed(3)} s`);
  await network.heal();
  if (isKilled) await Promise.all(lost.nodes.map((node) => node.start()));
  const [activeNow] = await untilProtected(pair);
  expect(activeNow.name, 'the active site').toBe(successor.name);
}

/** Runs the steps, and then checks all that the clients have seen, also if the steps have failed. */
export async function checkingHistories(mixed: MixedClients, steps: () => Promise<void>): Promise<void> {
  try {
    await steps();
    await mixed.stop();
    await mixed.readAll();
  } finally {
    await mixed.stop();
    const faults = mixed.findFaults();
    expect.soft(faults.length, faults.join('\n\n')).toBe(0);
  }
}
