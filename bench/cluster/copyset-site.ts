/** A site of Copyset with default settings: one volume in each node, three copies, and a replicated catalog. */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type AdminClient, connectAdmin } from '../../src/clients/admin/client.ts';
import type { DatabaseKind } from '../../test/store/cluster/machines/databases.ts';
import type { Machine } from '../../test/store/cluster/machines/machine.ts';
import type { Network } from '../../test/store/cluster/machines/network.ts';
import { until } from '../../test/support/until.ts';
import { isWhole } from '../../test/support/whole.ts';
import { serviceKey } from '../../tools/engines/s3-services.ts';
import { certificateFor } from './certificate.ts';
import { addNodes, type Cluster, s3Port, untilWritable } from './cluster.ts';

export const metricsPort = 9101;
const program = fileURLToPath(new URL('../../bin/copyset.mjs', import.meta.url));

type Shape = {
  readonly count: number;
  /** Without a database, the site is a single server with SQLite and one copy. */
  readonly catalog: DatabaseKind | undefined;
  readonly isTls?: boolean;
  /** The volumes in each node. */
  readonly volumes?: number;
  /** Is called for each volume before its node starts. */
  readonly prepareVolume?: (node: Machine, path: string) => Promise<void>;
  /** More options for a node. */
  readonly flagsOf?: (node: Machine) => readonly string[];
};

/** The site ends with its network. */
export async function startCopyset(network: Network, shape: Shape): Promise<Cluster> {
  const { count, catalog, isTls = false, volumes = 1, flagsOf = () => [] } = shape;
  const database = await catalog?.start(network);
  const nodes = await addNodes(network, count);
  const tls = isTls ? await certificateFor(network, nodes) : undefined;
  await database?.leader();
  const secret = join(network.folder, 'secret');
  await writeFile(secret, serviceKey.secretAccessKey);
  for (const node of nodes) {
    const paths = Array.from({ length: volumes }, (_, at) => join(node.local, `volume${at + 1}`));
    for (const path of paths) await shape.prepareVolume?.(node, path);
    node.launch([
      ...[process.execPath, program, 'serve', '--listen', `0.0.0.0:${s3Port}`, ...flagsOf(node)],
      ...(database ? ['--catalog', database.url] : ['--replicas', '1']),
      // Blocks are encrypted only with TLS. A baseline may not know `off`.
      '--encrypt-blocks=auto',
      `--metrics-listen=0.0.0.0:${metricsPort}`,
      ...['--dir', join(node.local, 'data'), '--volumes', paths.join()],
      ...['--root-access-key-id', serviceKey.accessKeyId, '--root-secret-key-file', secret],
      ...(tls ? ['--tls-cert', tls.certFile, '--tls-key', tls.keyFile] : []),
    ]);
  }
  const site = { title: 'Copyset', network, nodes, catalog: database?.machines ?? [], ca: tls?.pem };
  await untilSafe(site, volumes);
  await untilWritable(site);
  return site;
}

export function adminOf({ files }: Machine): AdminClient {
  return connectAdmin(join(files, 'data'));
}

/** Waits until every node uses all volumes, and no data lacks a copy or is being moved. */
export async function untilSafe({ nodes }: Cluster, volumesEach = 1): Promise<void> {
  for (const node of nodes) {
    const isSafe = async () => {
      if (node.log !== '' && node.programs().length === 0) throw new Error(`${node.name} has ended`);
      const status = await adminOf(node)
        .status({})
        .catch(() => undefined); // The node may still be starting.
      const active = status?.volumes.filter(({ state }) => state === 'active').length;
      return active === nodes.length * volumesEach && isWhole(status?.safety) && status.isRebalancing !== true;
    };
    await until(`${node.name} to report that the data is safe`, isSafe).catch((cause: unknown) => {
      throw new Error(`the site is not safe\n${node.log.slice(-3_000)}`, { cause });
    });
  }
}
