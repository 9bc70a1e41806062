/** The addresses at which clients reach a site, and their connections. */
import { pick, type Random } from '../../../src/base/random.ts';
import { type Ask, type S3Answer, S3Client } from '../../support/client.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import type { Host } from '../backends/backend.ts';
import type { Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import type { Proof } from './signatures.ts';

export type Key = { readonly accessKeyId: string; readonly secretAccessKey: string };
export type Tenant = Key & {
  readonly name: string;
  readonly sessionToken?: string;
  /** By default, the signature is in a header. */
  readonly proof?: Proof;
  /** Set for the hostile tenant. It completes the words "mallory with …". */
  readonly disguise?: string;
};

/** A node, a balancer or the edge. The default port is that of the S3 API. */
export type Endpoint = { readonly site: string; readonly host: Host; readonly hasTls: boolean; readonly port?: number };

export function endpointOf({ name, plan }: Site, { host }: Node): Endpoint {
  return { site: name, host, hasTls: plan.hasTls };
}

export function chooseEndpoint(site: Site, random: Random): Endpoint {
  if (site.balancer !== undefined && random.integer(2) === 0)
    return { site: site.name, host: site.balancer, hasTls: false };
  return endpointOf(site, pick(random, site.nodes));
}

/** A site waits ten seconds for a forwarded write before it answers. */
const patienceMs = 20_000;

/** The client's clock is as wrong as that of the machine, so that a wrong clock does not simply keep it out. */
export function connect({ host, hasTls, port = 9000 }: Endpoint, key: Key, timeoutMs = patienceMs): S3Client {
  return new S3Client({
    ...key,
    endpoint: `${hasTls ? 'https' : 'http'}://${host.address}:${port}`,
    ca: hasTls ? testCertificate.cert : undefined,
    wallMs: () => Date.now() + host.clockAheadMs,
    timeoutMs,
  });
}

const clients = new Map<string, S3Client>();

let hold: Promise<void> | undefined;

/** Makes all new requests wait until the result is disposed of. */
export function holdRequests(): Disposable {
  const { promise, resolve } = Promise.withResolvers<void>();
  hold = promise;
  return { [Symbol.dispose]: resolve };
}

/** Sends a request over a connection that stays open. Without an answer, the status is 0 and the body says why. */
export async function send(endpoint: Endpoint, key: Key, ask: Ask): Promise<S3Answer> {
  const name = `${endpoint.host.name} ${endpoint.port} ${key.accessKeyId} ${key.secretAccessKey}`;
  const client = clients.get(name) ?? connect(endpoint, key);
  clients.set(name, client);
  await hold;
  return await client
    .ask(ask)
    .catch((error) => ({ status: 0, etag: '', headers: {}, body: Buffer.from(String(error)) }));
}

/** A copy or a completion can fail after its status 200 was sent. */
export function isSuccess({ status, body }: S3Answer): boolean {
  return status >= 200 && status < 300 && !body.includes('<Error>');
}

export function describeAnswer({ status, body }: S3Answer): string {
  return `${status} ${body
    .subarray(0, 400)
    .toString()
    .replace(/<[^>]*>|[^ -~]/g, ' ')
    .replace(/ +/g, ' ')
    .trim()}`;
}
