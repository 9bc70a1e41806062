/** Checks what only a node of a site needs. `status` itself reports nodes that are down or cannot reach each other. */

import { counted } from '../../../base/text/counted.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import type { Diagnosis } from '../../../contracts/admin/diagnosis.ts';
import type { NodeStatus } from '../../../contracts/admin/site-status.ts';
import { managedCatalog } from '../../../contracts/options/values.ts';
import type { ServerOptions } from '../../../server/running-server.ts';

type Options = Pick<ServerOptions, 'catalog' | 'rootKey'>;

/** `status` is undefined if the server is stopped or starting. */
export function checkSite(options: Options, status: Pick<StoreStatus, 'nodes' | 'survives'> | undefined): Diagnosis[] {
  const needsRootKey = options.catalog !== undefined && options.catalog !== managedCatalog;
  if (status === undefined) return needsRootKey && options.rootKey === undefined ? [noRootKey] : [];
  const { nodes = [], survives } = status;
  if (nodes.length < 2 || survives === undefined) return [];
  const running = nodes.filter(({ state }) => state !== 'down');
  const hasSpareNode = survives.nodesForWrites > 0 && survives.nodesForReads > 0;
  const fix =
    'Do not stop a node now. Any one can fail if the copies are on three nodes or in storage engines, and the ' +
    'catalog can do without each machine.';
  return [
    ...checkConnections(running),
    ...checkVersions(running),
    { check: 'site', message: survives.summary, ...(hasSpareNode ? { state: 'ok' } : { state: 'warning', fix }) },
  ];
}

const noRootKey: Diagnosis = {
  check: 'site',
  state: 'problem',
  message: 'The nodes of a site need the same root key, but none is configured.',
  fix: 'Set root-access-key-id and root-secret-key-file.',
};

function checkConnections(running: readonly NodeStatus[]): Diagnosis[] {
  if (running.length < 2) return [];
  const missed = new Set(running.flatMap(({ cannotReach }) => cannotReach));
  if (missed.size === 0)
    return [{ check: 'site', state: 'ok', message: `${counted(running.length, 'node')} run and reach each other.` }];
  return running
    .filter(({ name, address }) => missed.has(name) && /^(127\.|\[::1\]|localhost:)/.test(address))
    .map(({ name, address }) => ({
      check: 'site',
      state: 'problem',
      message: `Node ${name} tells the others to call it at ${address}, which other machines cannot reach.`,
      fix: 'Set node-listen on that node to an address that they can reach, or to 0.0.0.0:9001.',
    }));
}

function checkVersions(running: readonly NodeStatus[]): Diagnosis[] {
  const byVersion = Map.groupBy(running, ({ version }) => version);
  if (byVersion.size < 2) return [];
  const groups = [...byVersion].map(([version, nodes]) => `${version} on ${nodes.map(({ name }) => name).join(', ')}`);
  const message = `The nodes run different versions: ${groups.join('; ')}.`;
  return [{ check: 'version', state: 'warning', message, fix: 'Finish the upgrade, one node at a time.' }];
}
