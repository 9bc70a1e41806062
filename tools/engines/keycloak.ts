/** Starts a real Keycloak from its Maven package, on the loopback address, with TLS and an empty database. */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Agent, fetch } from 'undici';
import { installOnce } from '../../test/api/s3/stock-clients/support/install.ts';
import { whyNoJava } from '../../test/api/s3/stock-clients/support/java-libraries.ts';
import { type Missing, output } from '../../test/api/s3/stock-clients/support/presence.ts';
import { testCertificate } from '../../test/support/test-certificate.ts';
import { freePort } from './child.ts';

const version = '26.7.3';
/** These options make Java start faster. */
const env = { ...process.env, JAVA_OPTS: '-Xmx1g -XX:+UseSerialGC -XX:TieredStopAtLevel=1' };

type Tokens = { readonly access_token: string; readonly id_token: string };

export type RunningKeycloak = AsyncDisposable & {
  readonly url: string;
  /** The file with the authority of its certificate. */
  readonly caFile: string;
  /** Calls the admin API. The path follows `/admin/realms`. */
  admin<T>(method: string, path: string, body?: object): Promise<T>;
  /** Posts the form to the realm's token endpoint. */
  tokens(realm: string, form: Record<string, string>): Promise<Tokens>;
};

export async function installKeycloak(): Promise<{ readonly folder: string } | Missing> {
  const missing = whyNoJava();
  if (missing !== undefined) return { missing };
  return await installOnce('keycloak', version, async (folder) => {
    const artifact = `-Dartifact=org.keycloak:keycloak-quarkus-dist:${version}:tar.gz`;
    await output('mvn', ['-q', '-B', 'dependency:copy', artifact, `-DoutputDirectory=${folder}`], process.env);
    const archive = join(folder, `keycloak-quarkus-dist-${version}.tar.gz`);
    await output('tar', ['-xf', archive, '-C', folder, '--strip-components=1'], process.env);
    await rm(archive);
    await output(join(folder, 'bin/kc.sh'), ['build', '--db=dev-mem'], env);
  });
}

export async function startKeycloak(installed: string): Promise<RunningKeycloak> {
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(await mkdtemp(join(tmpdir(), 'copyset-keycloak-')), (path) =>
    rm(path, { recursive: true }),
  );
  const [caFile, keyFile] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
  await Promise.all([writeFile(caFile, testCertificate.cert), writeFile(keyFile, testCertificate.key)]);
  const [port, password] = [await freePort(), randomUUID()];
  const url = `https://localhost:${port}`;
  await launch(installed, stack, {
    hostname: url,
    cache: 'local',
    'http-host': '127.0.0.1',
    'https-port': port,
    'https-certificate-file': caFile,
    'https-certificate-key-file': keyFile,
    'bootstrap-admin-username': 'admin',
    'bootstrap-admin-password': password,
  });
  const dispatcher = stack.adopt(new Agent({ connect: { ca: testCertificate.cert } }), (agent) => agent.destroy());
  const call = async (path: string, request: Parameters<typeof fetch>[1]) => {
    const response = await fetch(url + path, { ...request, dispatcher });
    const text = await response.text();
    if (!response.ok) throw new Error(`Keycloak has answered ${path} with ${response.status}: ${text}`);
    return text === '' ? undefined : JSON.parse(text);
  };
  const tokens: RunningKeycloak['tokens'] = (realm, form) =>
    call(`/realms/${realm}/protocol/openid-connect/token`, { method: 'POST', body: new URLSearchParams(form) });
  const admin: RunningKeycloak['admin'] = async (method, path, body) => {
    // An administrator's token lasts for only a minute.
    const signedIn = await tokens('master', {
      grant_type: 'password',
      client_id: 'admin-cli',
      username: 'admin',
      password,
    });
    const headers = { authorization: `Bearer ${signedIn.access_token}`, 'content-type': 'application/json' };
    return call(`/admin/realms${path}`, { method, headers, body: body ? JSON.stringify(body) : null });
  };
  return Object.assign(stack.move(), { url, caFile, admin, tokens });
}

/** Resolves when the server listens. */
function launch(installed: string, stack: AsyncDisposableStack, options: object): Promise<void> {
  const flags = Object.entries(options).map(([name, value]) => `--${name}=${value}`);
  const child = spawn(join(installed, 'bin/kc.sh'), ['start', '--optimized', ...flags], { env });
  stack.defer(async () => {
    // The script passes SIGTERM on. SIGKILL would leave Java running.
    if (child.kill('SIGTERM')) await once(child, 'close');
  });
  return new Promise((resolve, reject) => {
    let log = '';
    const read = (text: Buffer) => {
      if ((log + text).includes('Listening on')) resolve();
      log = (log + text).slice(-4000);
    };
    child.stdout.on('data', read);
    child.stderr.on('data', read);
    child.on('error', reject).on('close', () => reject(new Error(`Keycloak did not start:\n${log}`)));
  });
}
