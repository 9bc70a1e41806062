import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Machine, run } from '../../test/store/cluster/machines/machine.ts';
import type { Network } from '../../test/store/cluster/machines/network.ts';

export type Certificate = {
  /** The folder with both files, under the names that MinIO expects. */
  readonly folder: string;
  readonly certFile: string;
  readonly keyFile: string;
  readonly pem: string;
};

/** Creates a self-signed certificate for `localhost` and all nodes, because the nodes of MinIO check each other's. */
export async function certificateFor(
  { folder }: Pick<Network, 'folder'>,
  nodes: readonly Pick<Machine, 'address'>[],
): Promise<Certificate> {
  const certFile = join(folder, 'public.crt');
  const keyFile = join(folder, 'private.key');
  const names = ['DNS:localhost', ...nodes.map(({ address }) => `IP:${address}`)];
  await run([
    ...['openssl', 'req', '-x509', '-nodes', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1'],
    ...['-subj', '/CN=localhost', '-addext', `subjectAltName=${names.join()}`, '-out', certFile, '-keyout', keyFile],
  ]);
  return { folder, certFile, keyFile, pem: await readFile(certFile, 'utf8') };
}
