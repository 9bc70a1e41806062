/**
 * With `tls: site`, a node signs the certificate of its S3 API and console. It writes a file, which the listeners
 * watch like any other certificate. Unlike those for etcd, it expires, because some clients refuse long lifetimes.
 */

import { existsSync } from 'node:fs';
import { hostname } from 'node:os';
import { basename, dirname } from 'node:path';
import { type Clock, systemClock } from '../base/clock.ts';
import { isCopysetError } from '../base/errors.ts';
import { dayMs } from '../base/units.ts';
import { isWildcard, machineAddresses } from '../store/cluster/node-address.ts';
import { parseAddress } from '../store/managed-etcd/addresses.ts';
import type { ManagedNode } from '../store/managed-etcd/managed-node.ts';
import { makeDirectory } from '../store/startup/directory/make-directory.ts';
import { replacePrivateFile } from '../store/startup/secret-files.ts';
import { authorityPem, serverCertificate } from '../store/startup/site/authority.ts';
import type { SiteTls } from './running-server.ts';

const validMs = 90 * dayMs;
const pauseMs = 60_000;

type Signer = Pick<ManagedNode, 'stack' | 'siteKey' | 'runner'> & { readonly self: { readonly address: string } };

/** Writes the certificate, and `authority.pem` next to it. Renews it daily, and when the machine's addresses change. */
export async function keepSiteCertificate(node: Signer, tls: SiteTls, clock: Clock = systemClock): Promise<void> {
  const folder = dirname(tls.path);
  await makeDirectory(folder);
  let signed = { names: '', atMs: 0 };
  const round = async () => {
    const own = [parseAddress(node.self.address).host, hostname(), ...machineAddresses()];
    const names = [...tls.names, ...own, 'localhost', '127.0.0.1', '::1'].filter((name) => !isWildcard(name));
    const atMs = clock.wallMs();
    // A clock that was corrected backwards needs a new certificate, too.
    if (names.join() === signed.names && Math.abs(atMs - signed.atMs) < dayMs) return;
    const validity = { notBefore: new Date(atMs - dayMs), notAfter: new Date(atMs + validMs) };
    const { certificate, key } = await serverCertificate(node.siteKey, names, validity);
    await replacePrivateFile(folder, 'authority.pem', await authorityPem(node.siteKey));
    await replacePrivateFile(folder, basename(tls.path), `${certificate}${key}`);
    signed = { names: names.join(), atMs };
  };
  await round().catch((error: unknown) => {
    // A node with a full disk starts with its previous certificate. The job reports the failure, and tries again.
    if (!isCopysetError(error, 'disk.full') || !existsSync(tls.path)) throw error;
  });
  node.stack.use(
    node.runner.every('renewal of the certificate', { on: 'every-node', withOldCatalog: 'run', pauseMs }, round),
  );
}
