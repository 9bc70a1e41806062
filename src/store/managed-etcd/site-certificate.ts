/**
 * With `tls: site`, a node signs the certificate of its S3 API and console. It writes a file, which the listeners
 * watch like any other certificate. Unlike those for etcd, it expires, because some clients refuse long lifetimes.
 */

import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { type Clock, systemClock } from '../../base/clock.ts';
import { isCopysetError } from '../../base/errors.ts';
import { isWildcard, machineAddresses } from '../../base/net/own-address.ts';
import { dayMs } from '../../base/units.ts';
import { makeDirectory } from '../startup/directory/make-directory.ts';
import { replacePrivateFile } from '../startup/secret-files.ts';
import { authorityPem, serverCertificate } from '../startup/site/authority.ts';
import { parseAddress } from './addresses.ts';
import type { ManagedNode } from './managed-node.ts';

const validMs = 90 * dayMs;
const pauseMs = 5_000;

type Certified = { readonly path: string; readonly names: readonly string[] };
type Signer = Pick<ManagedNode, 'stack' | 'siteKey' | 'runner'> & { readonly self: { readonly address: string } };

/**
 * Writes the certificate, and `authority.pem` next to it. Renews it daily, when the machine's addresses change, and
 * when one of the files is damaged.
 */
export async function keepSiteCertificate(node: Signer, tls: Certified, clock: Clock = systemClock): Promise<void> {
  const folder = dirname(tls.path);
  let signed = { names: '', atMs: 0, files: {} };
  const round = async ({ signal }: CallOptions = {}) => {
    const own = [parseAddress(node.self.address).host, hostname(), ...machineAddresses()];
    const names = [...tls.names, ...own, 'localhost', '127.0.0.1', '::1'].filter((name) => !isWildcard(name));
    const atMs = clock.wallMs();
    // A clock that was corrected backwards needs a new certificate, too.
    const isCurrent = names.join() === signed.names && Math.abs(atMs - signed.atMs) < dayMs;
    if (isCurrent && (await raceAbort(hasFiles(folder, signed.files), signal))) return;
    const validity = { notBefore: new Date(atMs - dayMs), notAfter: new Date(atMs + validMs) };
    const { certificate, key } = await serverCertificate(node.siteKey, names, validity);
    const files = { 'authority.pem': await authorityPem(node.siteKey), [basename(tls.path)]: `${certificate}${key}` };
    await makeDirectory(folder);
    for (const [name, text] of Object.entries(files)) await replacePrivateFile(folder, name, text);
    signed = { names: names.join(), atMs, files };
  };
  await round().catch((error: unknown) => {
    // A node with a full disk starts with its previous certificate. The job reports the failure, and tries again.
    if (!isCopysetError(error, 'disk.full') || !existsSync(tls.path)) throw error;
  });
  node.stack.use(
    node.runner.every('renewal of the certificate', { on: 'every-node', withOldCatalog: 'run', pauseMs }, round),
  );
}

/** The listeners cannot notice a flipped bit in a certificate, but every client refuses it. */
async function hasFiles(folder: string, files: Readonly<Record<string, string>>): Promise<boolean> {
  for (const [name, text] of Object.entries(files))
    if ((await readFile(join(folder, name), 'utf8').catch(() => undefined)) !== text) return false;
  return true;
}
