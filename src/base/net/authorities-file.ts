/** Reads the certificate authorities that an operator trusts. */
import { CopysetError } from '../errors.ts';
import { readTextFile } from '../text/text-file.ts';

/**
 * Returns the PEM text. It must contain a certificate, or Node.js might trust all public authorities.
 */
export async function readAuthorities(path: string): Promise<string> {
  const text = await readTextFile(path);
  if (/-----END [A-Z0-9 ]*CERTIFICATE-----/.test(text)) return text;
  throw new CopysetError('request.invalid', `no certificate is in ${path}; add the trusted authorities in PEM format`);
}
