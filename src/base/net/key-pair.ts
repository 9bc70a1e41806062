/** Checks that a certificate and a private key belong together. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { createSecureContext, type SecureContextOptions } from 'node:tls';
import { CopysetError } from '../errors.ts';

type KeyPair = { readonly cert: string; readonly key: string };

/** Throws `request.invalid`, which names the two `paths`, if TLS cannot work with these options. */
export function checkKeyPair(options: SecureContextOptions & KeyPair, paths: KeyPair): void {
  const { cert, key } = options;
  try {
    createSecureContext(options);
    // That call ignores empty texts, and compares the key only with a certificate of the same type.
    if (cert === '' || key === '') throw new CopysetError('request.invalid', 'the certificate or the key is empty');
    if (!new X509Certificate(cert).checkPrivateKey(createPrivateKey(key)))
      throw new CopysetError('request.invalid', 'the key does not belong to the certificate');
  } catch (cause) {
    const problem = `${paths.cert} and ${paths.key} are not a valid pair: ${(cause as Error).message}`;
    throw new CopysetError('request.invalid', problem, { cause });
  }
}
