import 'reflect-metadata';
import { webcrypto, X509Certificate } from 'node:crypto';
import { X509CertificateGenerator } from '@peculiar/x509';
import { expect, test } from 'vitest';
import { findFlaw } from './certificate-flaws.ts';

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const { publicKey, privateKey: signingKey } = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);

async function sign(subject: string, issuer: string, notBefore = new Date(0)): Promise<string> {
  const content = { subject: `CN=${subject}`, issuer: `CN=${issuer}`, notBefore, notAfter: new Date('3000') };
  const signed = await X509CertificateGenerator.create({
    ...content,
    publicKey,
    signingKey,
    signingAlgorithm: algorithm,
  });
  return `${signed.toString('pem')}\n`;
}

function flipLastBit(pem: string): string {
  const { raw } = new X509Certificate(pem);
  return new X509Certificate(raw.map((byte, at) => (at === raw.length - 1 ? byte ^ 1 : byte))).toString();
}

const [root, middle, own] = await Promise.all([sign('root', 'root'), sign('middle', 'root'), sign('own', 'middle')]);
const previous = { cert: own + middle + root, key: '' };

test.for([
  ['has a wrong signature', { cert: flipLastBit(own) + middle }],
  ['is not valid yet', { cert: (await sign('own', 'middle', new Date('2999'))) + middle }],
  ['has lost its intermediate certificate', { cert: own }],
  ['has a damaged certificate', { clientCa: root + middle.slice(0, 200) }],
] as const)('a file that %s is found', ([problem, change]) => {
  expect(findFlaw({ ...previous, ...change }, previous)).toMatchObject({ problem });
});

test('a chain may drop its root, change its order, or come from another authority', async () => {
  for (const cert of [own + middle, own + root + middle, await sign('own', 'root'), await sign('own', 'other')])
    expect(findFlaw({ cert, key: '', clientCa: `# Comment\n${root}${middle}` }, previous)).toBeUndefined();
});
