/** Sends S3 requests to a site byte by byte, with or without TLS. */

import { amzDate } from '../../../src/contracts/s3/sigv4/canonical.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import type { TestSite } from '../../support/joined-sites.ts';
import { RawConnection } from '../../support/raw-http.ts';
import type { Ask } from '../../support/s3-api.ts';
import { type HeaderList, sha256Hex, sign } from '../../support/s3-signer.ts';
import { testCertificate } from '../../support/test-certificate.ts';

export function connectTo({ server: { endpoint } }: TestSite): Promise<RawConnection> {
  const { port, protocol } = new URL(endpoint);
  return RawConnection.open(Number(port), protocol === 'https:' ? testCertificate.cert : undefined);
}

/** Signs the request. Host and Content-Length are added unless the request has its own. */
export function signFor(site: TestSite, { method, target, headers = [], body = '', payload, key }: Ask) {
  const has = (...names: string[]) => headers.some(([name]) => names.includes(name));
  const host: HeaderList = has('host') ? [] : [['host', site.name]];
  const isFramed = has('content-length', 'transfer-encoding');
  const length: HeaderList = isFramed ? [] : [['content-length', String(Buffer.byteLength(body))]];
  const request = { method, target, headers: [...host, ...length, ...headers], payload: payload ?? sha256Hex(body) };
  return sign(key ?? site.server.credentials, { ...request, amzDate: amzDate(Date.now()) });
}

/** `line` is a method and a target, such as `GET /bucket/key`. */
export function ask(site: TestSite, line: string, more: Omit<Ask, 'method' | 'target'> = {}) {
  const [method = '', target = ''] = line.split(' ');
  return send(site, line, signFor(site, { ...more, method, target }).headers, more.body);
}

/** Like `ask`, but sends exactly these headers. */
export async function send(site: TestSite, line: string, headers: HeaderList, body: Uint8Array | string = '') {
  const [method = '', target = ''] = line.split(' ');
  const connection = await connectTo(site);
  try {
    connection.sendHead(method, target, headers);
    connection.send(body);
    const response = await connection.receive(method);
    return { ...response, text: response.body.toString() };
  } finally {
    connection.end();
  }
}

export function createKey(site: TestSite, name: string, statements: readonly object[]): Promise<AccessKey> {
  return site.admin.createKey({ name, policy: JSON.stringify({ Version: '2012-10-17', Statement: statements }) });
}
