/** Checks a certificate of the server: whether it matches its key, and when it expires. */

import { X509Certificate } from 'node:crypto';
import { stat } from 'node:fs/promises';
import { readCertificate } from '../../../api/s3/http/certificate-files.ts';
import { systemClock } from '../../../base/clock.ts';
import { sh } from '../../../base/shell.ts';
import { dayMs } from '../../../base/units.ts';
import type { Diagnosis } from '../../../contracts/admin/diagnosis.ts';
import type { ServerOptions } from '../../../server/running-server.ts';

/** Warn this many days before expiry. Tools usually renew 30 days ahead, so by then the renewal is overdue. */
const warnDays = 21;
const readableByOthers = 0o004;

export async function checkCertificate(
  { tls }: Pick<ServerOptions, 'tls'>,
  nowMs = systemClock.wallMs(),
): Promise<readonly Diagnosis[]> {
  if (tls === undefined) return [];
  const { cert } = await readCertificate(tls);
  const expiry = describeExpiry(tls.cert, expiryOf(cert) - nowMs);
  const { mode } = await stat(tls.key);
  if ((mode & readableByOthers) === 0) return [expiry];
  const message = `Every user of this machine can read the private key ${tls.key}.`;
  const fix = `Let only the user of the server read it: ${sh`chown USER ${tls.key} && chmod 600 ${tls.key}`}`;
  return [expiry, { check: 'certificate', state: 'problem', message, fix }];
}

/** Returns the earliest expiry time in the chain, which also contains the certificates of intermediate authorities. */
function expiryOf(chain: string): number {
  const certificates = chain.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  return Math.min(...certificates.map((pem) => new X509Certificate(pem).validToDate.getTime()));
}

function describeExpiry(path: string, leftMs: number): Diagnosis {
  const fix = 'Renew it. The server uses the new files without a restart.';
  if (leftMs < 0) return { check: 'certificate', state: 'problem', message: `${path} has expired.`, fix };
  const message = `${path} expires in ${Math.floor(leftMs / dayMs)} days.`;
  if (leftMs < warnDays * dayMs) return { check: 'certificate', state: 'warning', message, fix };
  return { check: 'certificate', state: 'ok', message };
}
