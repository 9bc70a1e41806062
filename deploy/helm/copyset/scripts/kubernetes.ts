/**
 * The calls to Kubernetes that the chart's scripts need. The scripts come from a ConfigMap and run on the Node.js of
 * the image, so they can use no library, and import only types from outside this folder.
 */
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';

const account = '/var/run/secrets/kubernetes.io/serviceaccount';
const { KUBERNETES_SERVICE_HOST: host = '', KUBERNETES_SERVICE_PORT: port, NAMESPACE: namespace } = process.env;
const server = `${host.includes(':') ? `[${host}]` : host}:${port}`;
const callTimeoutMs = 30_000;
const commandTimeoutMs = 600_000;
const groups = { pods: 'api', secrets: 'api', statefulsets: 'apis/apps', jobs: 'apis/batch' };

export function pathOf(resource: keyof typeof groups, name: string): string {
  return `/${groups[resource]}/v1/namespaces/${namespace}/${resource}/${name}`;
}

/** Kubernetes replaces the token while the pod runs. */
async function credentials() {
  return { authorization: `Bearer ${await readFile(`${account}/token`, 'utf8')}` };
}

/** Returns undefined if the resource does not exist. */
export async function find<Resource>(path: string): Promise<Resource | undefined> {
  const request = { headers: await credentials(), signal: AbortSignal.timeout(callTimeoutMs) };
  const answer = await fetch(`https://${server}${path}`, request);
  const text = await answer.text();
  if (answer.status === 404) return undefined;
  if (!answer.ok) throw new Error(`Kubernetes refuses to show ${path}: ${text}`);
  return JSON.parse(text) as Resource;
}

export async function get<Resource>(path: string): Promise<Resource> {
  const resource = await find<Resource>(path);
  if (resource === undefined) throw new Error(`Kubernetes has no ${path}.`);
  return resource;
}

export type Fields = Readonly<Record<string, string | undefined>>;
/** A Secret that does not exist has no version and no fields. */
export type Secret = { readonly name: string; readonly version: string | undefined; readonly fields: Fields };
type StoredSecret = { metadata: { resourceVersion: string }; data?: Record<string, string> };

function decode(name: string, stored: StoredSecret | undefined): Secret {
  const fields = Object.entries(stored?.data ?? {}).map(([key, text]) => [key, Buffer.from(text, 'base64').toString()]);
  return { name, version: stored?.metadata.resourceVersion, fields: Object.fromEntries(fields) };
}

export async function readSecret(name: string): Promise<Secret> {
  return decode(name, await find(pathOf('secrets', name)));
}

/**
 * Sets these fields, and removes those that are undefined. Rejects if somebody has written the Secret since it was
 * read. A new Secret has no owner and no label of the release, so that neither Helm nor Argo CD deletes it.
 */
export async function writeSecret(secret: Secret, fields: Fields): Promise<Secret> {
  const { name, version } = secret;
  const changed = Object.entries(fields).filter(([key, text]) => secret.fields[key] !== text);
  if (changed.length === 0) return secret;
  const encoded = changed.map(([key, text]) => [key, text === undefined ? null : Buffer.from(text).toString('base64')]);
  const metadata = { name, resourceVersion: version, labels: { 'app.kubernetes.io/managed-by': 'copyset-setup' } };
  // A Role can limit a server-side apply to certain names, but not a POST. A new manager cannot overwrite any field.
  const [format, manager] =
    version === undefined ? ['apply-patch+yaml', `copyset-${randomUUID()}`] : ['merge-patch+json', 'copyset'];
  const answer = await fetch(`https://${server}${pathOf('secrets', name)}?fieldManager=${manager}`, {
    method: 'PATCH',
    headers: { ...(await credentials()), 'content-type': `application/${format}` },
    body: JSON.stringify({ apiVersion: 'v1', kind: 'Secret', metadata, data: Object.fromEntries(encoded) }),
    signal: AbortSignal.timeout(callTimeoutMs),
  });
  const text = await answer.text();
  // The text of a refusal can quote the fields, so it stays out of the log.
  if (!answer.ok) throw new Error(`Cannot write the Secret ${name}: ${answer.status} ${answer.statusText}`);
  console.log(`Changed: the Secret ${name} (${changed.map(([key]) => key).join(', ')})`);
  return decode(name, JSON.parse(text) as StoredSecret);
}

export type Outcome = { readonly code: number; readonly out: string; readonly err: string };
type ExecStatus = { status?: string; message?: string; details?: { causes?: { reason: string; message: string }[] } };

/** Does what `kubectl exec` does. The audit log of Kubernetes shows the command, so it must contain no secret. */
export async function exec(pod: string, command: readonly string[]): Promise<Outcome> {
  const query = new URLSearchParams({ container: 'copyset', stdout: 'true', stderr: 'true' });
  for (const word of command) query.append('command', word);
  const handshake = { protocols: ['v4.channel.k8s.io'], headers: await credentials() };
  const socket = new WebSocket(`wss://${server}${pathOf('pods', pod)}/exec?${query.toString()}`, handshake);
  socket.binaryType = 'arraybuffer';
  const messages: Buffer[] = [];
  socket.addEventListener('message', ({ data }) => messages.push(Buffer.from(data as ArrayBuffer)));
  const { promise: ended, resolve } = Promise.withResolvers();
  for (const event of ['close', 'error']) socket.addEventListener(event, resolve);
  using _limit = setTimeout(resolve, commandTimeoutMs);
  await ended;
  socket.close();

  // The first byte of a message is its channel.
  const [out = '', err = '', ending] = [1, 2, 3].map((channel) =>
    Buffer.concat(messages.filter(([first]) => first === channel).map((bytes) => bytes.subarray(1))).toString(),
  );
  const { status, message, details } = JSON.parse(ending || '{}') as ExecStatus;
  const code = status === 'Success' ? 0 : details?.causes?.find(({ reason }) => reason === 'ExitCode')?.message;
  if (code !== undefined) return { code: Number(code), out, err };
  throw new Error(`Cannot run a command in ${pod}: ${message ?? '`kubectl exec` is forbidden, or was interrupted.'}`);
}
