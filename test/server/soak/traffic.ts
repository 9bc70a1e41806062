/**
 * The tenants of a soak test. They compare every byte that they receive, and read each object before they delete it.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { findText } from '../../support/client.ts';
import { until } from '../../support/until.ts';
import { type Answer, type Call, cut, framings, type Mishap, SoakClient } from './client.ts';
import { contentId, contentOf, describeWrongBytes, nameOf } from './content.ts';
import type { Deployment, Server } from './deployment.ts';

export type Tenant = { readonly number: number; readonly key: AccessKey };

type SoakObject = {
  readonly id: number;
  readonly tenant: Tenant;
  readonly target: string;
  readonly bytes: number;
  /** How it was uploaded and stored. */
  readonly kinds: readonly string[];
  readers: number;
};

type Upload = Omit<Call, 'method'> & { readonly body: Buffer };
type Read = Partial<Pick<Call, 'mishap' | 'key'>> & { readonly range?: readonly [from: number, to: number] };

const maxObjects = 24;
const maxSizes = [100 * KiB, 2 * MiB, 9 * MiB, 20 * MiB];

export class Traffic implements Disposable {
  /** The acknowledged objects that have not been deleted, oldest first. */
  readonly objects = new Map<number, SoakObject>();
  /** What has happened how often. The test continues until no count is 0. */
  readonly counts: Record<string, number>;
  readonly #deployment: Deployment;
  readonly #client: SoakClient;
  readonly #maxStallMs: number;
  #serial = 0;

  constructor(deployment: Deployment, maxStallMs: number) {
    this.#deployment = deployment;
    this.#client = new SoakClient(deployment.shape);
    this.#maxStallMs = maxStallMs;
    const required = [
      ...[...framings, ...deployment.buckets, 'parts', 'single PUT', 'encrypted'].map((kind) => `stored: ${kind}`),
      ...deployment.servers.map(({ name }) => `read: ${name}`),
      ...['upload', 'download'].flatMap((direction) => [`stalled: ${direction}`, `reset: ${direction}`]),
      'read: range',
    ];
    this.counts = Object.fromEntries(required.map((name) => [name, 0]));
  }

  count(name: string, amount = 1): void {
    this.counts[name] = (this.counts[name] ?? 0) + amount;
  }

  /** Makes one upload or download. */
  async step(tenant: Tenant, random: Random): Promise<void> {
    const { servers, edges, edgeKey } = this.#deployment;
    const own = [...this.objects.values()].filter((object) => object.tenant === tenant);
    const idle = own.find(({ readers }) => readers === 0);
    if (this.objects.size > maxObjects && idle !== undefined) return await this.retire(idle, random);
    if (own.length === 0 || random.float() < 0.4) return await this.#upload(tenant, random);
    const [object, server] = [pick(random, own), pick(random, servers)];
    const from = random.integer(object.bytes);
    const range = random.float() < 0.5 && ([from, from + 1 + random.integer(object.bytes - from)] as const);
    const mayUseEdgeKey = edges.some((edge) => edge === server) && !object.kinds.includes('encrypted');
    const key = (mayUseEdgeKey && random.float() < 0.5 && edgeKey) || tenant.key;
    const mishap = this.#mishap('download', range ? range[1] - from : object.bytes, random);
    await this.download(object, server, { key, mishap, ...(range && { range }) });
  }

  /** Resolves with whether all bytes have arrived. Rejects if one of them is wrong. */
  async download(object: SoakObject, { name, endpoint }: Server, read: Read = {}): Promise<boolean> {
    const { id, tenant, target } = object;
    const { range, mishap, key = tenant.key } = read;
    const [from, to] = range ?? [0, object.bytes];
    const what = `bytes ${from} to ${to} of ${target} (${object.kinds.join(', ')}) from ${name}`;
    let at = from;
    let wrong: string | undefined;
    const onBytes = (bytes: Buffer) => {
      wrong ??= describeWrongBytes(id, at, bytes);
      at += bytes.byteLength;
    };
    const headers = range ? [['range', `bytes=${from}-${to - 1}`] as const] : [];
    const call = { endpoint, key, method: 'GET', target, headers, mishap, onBytes };
    object.readers += 1;
    const answer = await this.#client.send(call);
    object.readers -= 1;
    this.count('compared bytes', at - from);
    if (wrong !== undefined) throw new Error(`In ${what}, ${wrong}`);
    // With the edge's own key, the answer comes from a view that may be a moment old.
    if (answer?.status === 404 && (key !== tenant.key || !this.objects.has(id))) return false;
    if ((await this.#judge(call, answer)) === undefined) return false;
    if (at !== to) throw new Error(`The complete response for ${what} has ended at ${at}`);
    this.count(`read: ${name}`);
    if (range) this.count('read: range');
    return true;
  }

  /** Reads the whole object, and deletes it. Other downloads of it may still be running. */
  async retire(object: SoakObject, random: Random): Promise<void> {
    const { id, target, tenant } = object;
    const node = () => pick<Server>(random, this.#deployment.nodes);
    object.readers += 1;
    await until(`${target} to be readable`, () => this.download(object, node()), { withinMs: 120_000 });
    this.count('read back');
    this.objects.delete(id);
    await this.#send({ endpoint: node().endpoint, key: tenant.key, method: 'DELETE', target });
  }

  [Symbol.dispose](): void {
    this.#client.destroy();
  }

  async #upload(tenant: Tenant, random: Random): Promise<void> {
    const { buckets, servers, nodes } = this.#deployment;
    const id = contentId(tenant.number, ++this.#serial);
    const [bucket, framing] = [pick(random, buckets), pick(random, framings)];
    const bytes = 1 + random.integer(pick(random, maxSizes));
    const [isEncrypted, hasParts] = [random.float() < 0.3, random.float() < 0.5];
    const { endpoint } = pick<Server>(random, random.float() < 0.3 ? servers : nodes);
    const target = `/${bucket}/${nameOf(id)}`;
    const headers = isEncrypted ? [['x-amz-server-side-encryption', 'AES256'] as const] : [];
    const upload = { endpoint, key: tenant.key, target, headers, framing, body: contentOf(id, 0, bytes) };
    if ((await (hasParts ? this.#putParts(upload, random) : this.#put(upload, random))) === undefined) return;
    const kinds = [bucket, framing, hasParts ? 'parts' : 'single PUT', ...(isEncrypted ? ['encrypted'] : [])];
    for (const kind of kinds) this.count(`stored: ${kind}`);
    this.objects.set(id, { id, tenant, target, bytes, kinds, readers: 0 });
  }

  /** A failed request is repeated, so the same blocks arrive while their first writes may still be running. */
  async #put(upload: Upload, random: Random): Promise<Answer | undefined> {
    const call = { ...upload, method: 'PUT' };
    const mishap = this.#mishap('upload', upload.body.byteLength, random);
    return (await this.#send({ ...call, mishap })) ?? (await this.#send(call));
  }

  async #putParts(upload: Upload, random: Random): Promise<Answer | undefined> {
    const { endpoint, key, target, headers = [] } = upload;
    const created = await this.#send({ endpoint, key, headers, method: 'POST', target: `${target}?uploads=` });
    if (created === undefined) return undefined;
    const query = `uploadId=${findText(created.text, 'UploadId')}`;
    const parts = await Promise.all(
      cut(upload.body, pick(random, [5 * MiB + 1, 8 * MiB])).map((body, at) =>
        this.#put({ ...upload, headers: [], body, target: `${target}?partNumber=${at + 1}&${query}` }, random),
      ),
    );
    const end = { endpoint, key, target: `${target}?${query}` };
    if (parts.includes(undefined)) return void (await this.#send({ ...end, method: 'DELETE' }));
    const list = parts.map((part, at) => `<Part><PartNumber>${at + 1}</PartNumber><ETag>${part?.etag}</ETag></Part>`);
    const body = Buffer.from(`<CompleteMultipartUpload>${list.join('')}</CompleteMultipartUpload>`);
    return await this.#send({ ...end, method: 'POST', body });
  }

  #mishap(direction: 'upload' | 'download', bytes: number, random: Random): Mishap | undefined {
    if (random.float() < 0.65) return undefined;
    const kinds = pick(random, [['stalled'], ['reset'], ['stalled', 'reset']]);
    return {
      atBytes: random.integer(bytes),
      stallMs: kinds.includes('stalled') ? 200 + random.float() ** 3 * this.#maxStallMs : 0,
      resets: kinds.includes('reset'),
      onStrike: () => this.count(`${kinds[0]}: ${direction}`),
    };
  }

  async #send(call: Call): Promise<Answer | undefined> {
    return await this.#judge(call, await this.#client.send(call));
  }

  /** Resolves with undefined for a broken connection and for an answer that asks to try again. No other may fail. */
  async #judge({ method, endpoint, target }: Call, answer: Answer | undefined): Promise<Answer | undefined> {
    const code = answer === undefined ? 'connection' : findText(answer.text, 'Code');
    if (answer !== undefined && answer.status < 300 && code === undefined) return answer;
    if (code !== 'connection' && code !== 'SlowDown' && code !== 'ServiceUnavailable')
      throw new Error(`${method} ${endpoint}${target} was answered with ${answer?.status}: ${answer?.text}`);
    this.count(`failed: ${code}`);
    return await wait(100, undefined);
  }
}
