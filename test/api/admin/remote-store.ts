/** A store whose admin API uses TLS, and the means to call it as another machine would. */
import { hash } from 'node:crypto';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { AwsV4Signer } from 'aws4fetch';
import type { WireError } from '../../../src/base/errors.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { type StartOptions, startServer } from '../../../src/server/library/index.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
// On a busy machine, compiling the server takes too long for a hook, which has a time limit.
import '../../../src/server/start.ts';
import { freePort } from '../../../tools/engines/child.ts';
import { testCertificate } from '../../support/test-certificate.ts';

export type RemoteStore = Awaited<ReturnType<typeof startRemoteStore>>;
export type Answer = { readonly status: number; readonly text: string; readonly error: WireError | undefined };

export async function startRemoteStore(settings: StartOptions = {}) {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-remote-'));
  const files = { adminTlsCert: join(folder, 'cert.pem'), adminTlsKey: join(folder, 'key.pem') };
  await writeFile(files.adminTlsCert, testCertificate.cert);
  await writeFile(files.adminTlsKey, testCertificate.key);
  const port = await freePort();
  const url = `https://localhost:${port}`;
  const audit: Record<string, unknown>[] = [];
  const onLog = (line: string) => line.includes('"kind":"audit"') && audit.push(JSON.parse(line) as (typeof audit)[0]);
  const allowed = join(folder, 'allowed');
  await mkdir(allowed);
  const access = { adminListen: `127.0.0.1:${port}`, allowedDirectories: [allowed] };
  const server = await startServer({ ...files, ...access, onLog, ...settings });
  return {
    server,
    url,
    port,
    folder,
    files,
    audit,
    connect: (credentials: AccessKey) => connectAdmin({ url, credentials, tls: { ca: testCertificate.cert } }),
    /** Creates a key through the socket. Each statement allows its actions on `*`, unless it says otherwise. */
    keyWith: (...statements: readonly object[]) =>
      server.admin.createKey({ name: 'ann', policy: policy(...statements) }),
    [Symbol.asyncDispose]: async () => {
      await server.stop();
      await rm(folder, { recursive: true });
    },
  };
}

export function policy(...statements: readonly object[]): string {
  const Statement = statements.map((each) => ({
    Effect: 'Allow',
    ...(!('NotResource' in each) && { Resource: '*' }),
    ...each,
  }));
  return JSON.stringify({ Version: '2012-10-17', Statement });
}

export type Request = { readonly url: string; readonly body: string; readonly headers: Record<string, string> };

const agent = new Agent({ keepAlive: true, ca: testCertificate.cert });
let signatures = 0;

/** Signs with a library that is not ours. Without a key, the request stays unsigned. */
export async function sign(url: string, body: string, key?: AccessKey, options: object = {}): Promise<Request> {
  if (key === undefined) return { url, body, headers: {} };
  const headers = { 'x-amz-content-sha256': hash('sha256', body), 'x-copyset-nonce': String(++signatures) };
  const signed = await new AwsV4Signer({
    url,
    body,
    headers,
    method: 'POST',
    service: 's3',
    ...key,
    ...options,
  }).sign();
  return { url: signed.url.href, body, headers: Object.fromEntries(signed.headers) };
}

export async function send({ url, body, headers }: Request, method = 'POST'): Promise<Answer> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request(url, { method, headers, agent }, resolve).on('error', reject).end(body);
  });
  const { statusCode: status = 0 } = response;
  const answer = await text(response);
  return { status, text: answer, error: status === 200 ? undefined : (JSON.parse(answer) as Answer).error };
}
