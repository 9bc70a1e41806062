/** Finds what TLS accepts in a server's files without complaint, although it locks clients out. */
import { X509Certificate } from 'node:crypto';
import { systemClock } from '../../../base/clock.ts';
import type { Certificate } from './http-server.ts';

/** `problem` continues a sentence that begins with the file's name. */
export type Flaw = { readonly file: 'cert' | 'clientCa'; readonly problem: string; readonly advice: string };

/**
 * Only the server's own certificate is judged, because clients can often do without the others in its chain. Its
 * signature can be checked only if the chain has its issuer. Both arguments must have passed `checkKeyPair`.
 */
export function findFlaw({ cert, clientCa = '' }: Certificate, previous?: Certificate): Flaw | undefined {
  const [own, nowMs] = [new X509Certificate(cert), systemClock.wallMs()];
  const hasSigned = (issuer: X509Certificate) => own.verify(issuer.publicKey);
  const issuers = issuersOf(own, cert);
  if (issuers.length > 0 && !issuers.some(hasSigned))
    return { file: 'cert', problem: 'has a wrong signature', advice: 'Replace it' };
  if (own.validToDate.getTime() < nowMs)
    return { file: 'cert', problem: 'has expired', advice: 'Renew it, or correct the clock' };
  if (own.validFromDate.getTime() > nowMs)
    return { file: 'cert', problem: 'is not valid yet', advice: 'Wait, or correct the clock' };
  const dropped = issuers.length > 0 ? [] : issuersOf(own, previous?.cert ?? '');
  if (dropped.some((issuer) => issuer.subject !== issuer.issuer && hasSigned(issuer))) {
    const advice = 'Append it, or restart the server if clients do not need it';
    return { file: 'cert', problem: 'has lost its intermediate certificate', advice };
  }
  if (certificatesIn(clientCa).includes(undefined))
    return { file: 'clientCa', problem: 'has a damaged certificate', advice: 'Replace it' };
  return undefined;
}

function issuersOf(own: X509Certificate, chain: string): X509Certificate[] {
  return certificatesIn(chain).flatMap((each) => (each !== undefined && own.checkIssued(each) ? each : []));
}

/** The result has undefined for each certificate that cannot be parsed. */
function certificatesIn(text: string): (X509Certificate | undefined)[] {
  const parts = text.split(/^(?=-----BEGIN )/m).filter((part) => part.startsWith('-----BEGIN CERTIFICATE'));
  return parts.map((pem) => {
    try {
      return new X509Certificate(pem);
    } catch {
      return undefined;
    }
  });
}
