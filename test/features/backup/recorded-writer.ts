/** A client that changes its own bucket and access keys one step at a time, and records the state after each step. */
import { randomBytes, randomInt } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { MiB } from '../../../src/base/units.ts';
import { type AdminClient, connectAdmin } from '../../../src/clients/admin/client.ts';
import { findText, S3Client, type S3Target } from '../../support/client.ts';
import { digestOf } from './support.ts';

/** `versions` maps `KEY VERSION` to the digest of the content, and `keys` maps access key ids to their state. */
type State = { versions: Record<string, string>; keys: Record<string, string>; policy: string | undefined };

/** The step that led to the state was sent at `sentMs` and acknowledged at `doneMs`. */
type Moment = { readonly state: State; readonly sentMs: number; readonly doneMs: number };

const deleteMarker = 'delete marker';

export class RecordedWriter {
  readonly bucket: string;
  readonly moments: Moment[] = [];
  readonly secrets = new Map<string, string>();
  readonly #target: S3Target;
  readonly #admin: AdminClient;
  readonly #state: State = { versions: {}, keys: {}, policy: undefined };

  constructor(bucket: string, target: S3Target, directory: string) {
    this.bucket = bucket;
    this.#target = target;
    this.#admin = connectAdmin(directory);
  }

  /** Objects are written with a key that may use only the prefix `data/` of this bucket. */
  async run(signal: AbortSignal): Promise<void> {
    using root = new S3Client(this.#target);
    await root.createBucket(this.bucket);
    const versioning = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
    await send(root, 'PUT', `/${this.bucket}?versioning=`, Buffer.from(versioning));
    using narrow = new S3Client({ ...this.#target, ...(await this.#createKey()) });
    for (let step = 0; !signal.aborted; step++) {
      const sentMs = performance.now();
      if (step % 10 === 3) await this.#changeKeys();
      else if (step % 10 === 7) await this.#setPolicy(root, step);
      else await this.#changeObject(narrow, step);
      this.moments.push({ state: structuredClone(this.#state), sentMs, doneMs: performance.now() });
    }
  }

  async #changeObject(client: S3Client, step: number): Promise<void> {
    const { versions } = this.#state;
    const key = `data/${randomInt(8)}`;
    const old = Object.keys(versions)[randomInt(4)];
    if (step % 5 === 4 && old !== undefined) {
      await send(client, 'DELETE', `/${this.bucket}/${old.replace(' ', '?versionId=')}`);
      delete versions[old];
    } else if (step % 10 === 6) {
      const { headers } = await send(client, 'DELETE', `/${this.bucket}/${key}`);
      versions[`${key} ${String(headers['x-amz-version-id'])}`] = deleteMarker;
    } else {
      const parts = step % 20 === 15 ? [randomBytes(5 * MiB), randomBytes(1_000)] : [randomBytes(randomInt(100_000))];
      if (parts.length > 1) await client.putParts(this.bucket, key, parts);
      else await client.put(this.bucket, key, Buffer.concat(parts));
      const { headers } = await send(client, 'HEAD', `/${this.bucket}/${key}`);
      versions[`${key} ${String(headers['x-amz-version-id'])}`] = digestOf(Buffer.concat(parts));
    }
  }

  async #createKey() {
    const statement = { Effect: 'Allow', Action: 's3:*', Resource: `arn:aws:s3:::${this.bucket}/data/*` };
    const policy = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
    const key = await this.#admin.createKey({ name: this.bucket, policy });
    this.secrets.set(key.accessKeyId, key.secretAccessKey);
    this.#state.keys[key.accessKeyId] = 'active';
    return key;
  }

  async #changeKeys(): Promise<void> {
    const { keys } = this.#state;
    const [, accessKeyId, ...others] = Object.keys(keys);
    if (accessKeyId === undefined || others.length < 2) await this.#createKey();
    else if (keys[accessKeyId] === 'active')
      keys[accessKeyId] = (await this.#admin.setKey({ accessKeyId, enabled: false })).state;
    else {
      await this.#admin.removeKey({ accessKeyId });
      delete keys[accessKeyId];
    }
  }

  async #setPolicy(root: S3Client, step: number): Promise<void> {
    const resource = `arn:aws:s3:::${this.bucket}/secret-${step}`;
    const statement = { Effect: 'Deny', Principal: '*', Action: 's3:GetObject', Resource: resource };
    this.#state.policy = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
    await send(root, 'PUT', `/${this.bucket}?policy=`, Buffer.from(this.#state.policy));
  }

  /** The period in which the store may have had this state. Throws if it never had it. */
  periodOf(state: State): { readonly fromMs: number; readonly toMs: number } {
    const isSame = (moment: Moment) => isDeepStrictEqual(moment.state, state);
    const first = this.moments.find(isSame);
    if (first === undefined) throw new Error(`bucket ${this.bucket} never had this state: ${JSON.stringify(state)}`);
    return { fromMs: first.sentMs, toMs: this.moments[this.moments.findLastIndex(isSame) + 1]?.doneMs ?? Infinity };
  }
}

async function send(client: S3Client, method: string, target: string, body?: Uint8Array) {
  const answer = await client.ask({ method, target, ...(body && { body }) });
  if (answer.status >= 300) throw new Error(`${method} ${target}: ${answer.status} ${answer.body.toString()}`);
  return answer;
}

/** Reads the writer's part of a store. The state of an access key is found by sending requests with it. */
export async function readState(
  { bucket, secrets }: RecordedWriter,
  root: S3Target,
  directory: string,
): Promise<State> {
  using client = new S3Client(root);
  const policy = (await send(client, 'GET', `/${bucket}?policy=`)).body.toString();
  const state: State = { versions: {}, keys: {}, policy };
  const listing = (await send(client, 'GET', `/${bucket}?versions=`)).body.toString();
  for (const [, kind, entry = ''] of listing.matchAll(/<(Version|DeleteMarker)>(.*?)<\/\1>/gs)) {
    const [key, id] = [findText(entry, 'Key'), findText(entry, 'VersionId')];
    const content = kind === 'Version' && (await send(client, 'GET', `/${bucket}/${key}?versionId=${id}`)).body;
    state.versions[`${key} ${id}`] = content ? digestOf(content) : deleteMarker;
  }
  for (const { accessKeyId, name } of await connectAdmin(directory).listKeys()) {
    if (name !== bucket) continue;
    using own = new S3Client({ ...root, accessKeyId, secretAccessKey: secrets.get(accessKeyId) ?? '' });
    const put = async (key: string) =>
      (await own.ask({ method: 'PUT', target: `/${bucket}/${key}`, body: Buffer.of(1) })).status;
    const answers = `${await put('data/probe')} ${await put('other')}`;
    state.keys[accessKeyId] = { '200 403': 'active', '403 403': 'disabled' }[answers] ?? answers;
  }
  return state;
}
