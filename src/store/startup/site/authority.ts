/**
 * The certificate authority of a site. Its private key is derived from the site key, so every node can sign, and no
 * certificate is ever requested, distributed or renewed. For the same reason, an expiry would protect nothing: the
 * certificates for etcd are valid from 1970 to 9999.
 */
import { createECDH, webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import { hex, utf8 } from '../../../base/bytes.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import type { EtcdTls } from '../../kv/etcd/endpoint.ts';

export type NodeCredentials = Required<Omit<EtcdTls, 'reread'>>;
export type Validity = { readonly notBefore: Date; readonly notAfter: Date };
/** A certificate and its private key, both in PEM. */
export type SignedKey = { readonly certificate: string; readonly key: string };

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const always: Validity = { notBefore: new Date(0), notAfter: new Date('9999-12-31T23:59:59Z') };
/** Clients expect this name of every member, because TLS cannot ask for an IP address by name. */
const serverName = 'etcd.copyset.invalid';

/** The authority's certificate in PEM. Two results differ in their signatures, but verify the same certificates. */
export async function authorityPem(siteKey: string): Promise<string> {
  const x509 = await loadLibrary();
  const { name, keys } = await authorityOf(siteKey);
  const extensions = [
    new x509.BasicConstraintsExtension(true, 0, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
    await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
  ];
  const content = { serialNumber: '01', name, keys, signingAlgorithm: algorithm, extensions, ...always };
  return `${(await x509.X509CertificateGenerator.createSelfSigned(content)).toString('pem')}\n`;
}

/** Signs a new key with which a node calls etcd, and with which its member answers at `hosts` and on loopback. */
export async function nodeCredentials(siteKey: string, hosts: readonly string[]): Promise<NodeCredentials> {
  const names = [serverName, '127.0.0.1', ...hosts];
  const { certificate, key } = await sign(siteKey, { names, usages: ['serverAuth', 'clientAuth'], ...always });
  return { ca: utf8(await authorityPem(siteKey)), certificate: utf8(certificate), key: utf8(key), serverName };
}

/** Signs a new key for a server with these host names or IP addresses. etcd refuses it from a client. */
export function serverCertificate(siteKey: string, names: readonly string[], validity: Validity): Promise<SignedKey> {
  return sign(siteKey, { names, usages: ['serverAuth'], ...validity });
}

type Subject = Validity & {
  readonly names: readonly string[];
  readonly usages: readonly ('serverAuth' | 'clientAuth')[];
};

async function sign(siteKey: string, { names, usages, notBefore, notAfter }: Subject): Promise<SignedKey> {
  const x509 = await loadLibrary();
  const authority = await authorityOf(siteKey);
  const { publicKey, privateKey } = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  const alternatives = [...new Set(names)].map((value) => ({ type: isIP(value) ? 'ip' : 'dns', value }) as const);
  const certificate = await x509.X509CertificateGenerator.create({
    subject: 'CN=Copyset node',
    issuer: authority.name,
    notBefore,
    notAfter,
    publicKey,
    signingKey: authority.keys.privateKey,
    signingAlgorithm: algorithm,
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension(usages.map((usage) => x509.ExtendedKeyUsage[usage])),
      new x509.SubjectAlternativeNameExtension(alternatives),
      await x509.AuthorityKeyIdentifierExtension.create(authority.keys.publicKey),
    ],
  });
  const key = x509.PemConverter.encode(await webcrypto.subtle.exportKey('pkcs8', privateKey), 'PRIVATE KEY');
  return { certificate: `${certificate.toString('pem')}\n`, key: `${key}\n` };
}

async function authorityOf(siteKey: string) {
  const scalar = Buffer.from(deriveKey(siteKey, 'copyset site authority v1'));
  // Without its highest bit, the number is below the order of the curve.
  scalar.writeUInt8(scalar.readUInt8(0) & 0x7f, 0);
  const curve = createECDH('prime256v1');
  curve.setPrivateKey(scalar);
  const point = curve.getPublicKey();
  const jwk = { kty: 'EC', crv: 'P-256', x: point.toString('base64url', 1, 33), y: point.toString('base64url', 33) };
  const privateJwk = { ...jwk, d: scalar.toString('base64url') };
  const keys = {
    publicKey: await webcrypto.subtle.importKey('jwk', jwk, algorithm, true, ['verify']),
    privateKey: await webcrypto.subtle.importKey('jwk', privateJwk, algorithm, false, ['sign']),
  };
  return { name: `CN=Copyset site ${hex(point.subarray(1, 9))}`, keys };
}

/** The library is loaded on demand, because that delays the start. It needs the polyfill first. */
async function loadLibrary() {
  await import('reflect-metadata');
  return await import('@peculiar/x509');
}
