/**
 * Sends random batches to one bucket, and the same entries as single requests to its twin. Both must give the same
 * answers, and end with the same versions. Only the names of the buckets, times and version ids may differ.
 */
import { createHash } from 'node:crypto';
import { expect } from 'vitest';
import { pick, type Random, seededRandom, shuffled } from '../../../../src/base/random.ts';
import type { BatchEntry } from '../../../../src/contracts/s3/batch.ts';
import { batch, type Outcome, resultsIn } from '../../../support/batches.ts';
import { type Ask, findText, type S3Answer, type S3Client } from '../../../support/client.ts';

export const twins = ['batched', 'singles'] as const;
type Twin = (typeof twins)[number];
type Kind = Parameters<typeof batch>[0];
type Entry = BatchEntry & { readonly content?: Uint8Array };

const inFolder = (folder: string) => twins.map((bucket) => `arn:aws:s3:::${bucket}/${folder}`);

/** The statements of the keys that send the requests. */
export const policies: readonly (readonly object[])[] = [
  [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }],
  [
    { Effect: 'Allow', Action: ['s3:GetObject', 's3:PutObject'], Resource: inFolder('own/*') },
    { Effect: 'Allow', Action: 's3:ListBucket', Resource: '*', Condition: { StringLike: { 's3:prefix': 'own/*' } } },
  ],
  [
    { Effect: 'Allow', Action: ['s3:Get*', 's3:PutObject*'], Resource: '*' },
    {
      Effect: 'Deny',
      Action: 's3:Get*',
      Resource: '*',
      Condition: { StringEquals: { 's3:ExistingObjectTag/a': 'secret' } },
    },
    {
      Effect: 'Deny',
      Action: 's3:PutObject',
      Resource: '*',
      Condition: { Null: { 's3:x-amz-server-side-encryption': true } },
    },
  ],
];

const keys = ['own/', 'other/', 'own/ü +%?#/', `own/${'long/'.repeat(30)}`].flatMap((folder) =>
  ['a', 'b', 'c', ''].map((name) => folder + name),
);
const sizes = [0, 1, 511, 512, 3000, 3000, 20_000, 70_000, 300_000];
const digest = (algorithm: string, bytes: Uint8Array | string) => createHash(algorithm).update(bytes).digest('base64');
const encode = (key: string) => key.split('/').map(encodeURIComponent).join('/');

function customerKey(letter: string, prefix = 'x-amz-'): Record<string, string> {
  const [key, start] = [letter.repeat(32), `${prefix}server-side-encryption-customer`];
  return { [`${start}-algorithm`]: 'AES256', [`${start}-key`]: btoa(key), [`${start}-key-md5`]: digest('md5', key) };
}

export class Comparison {
  /** The kinds of requests with their statuses or codes, as far as they have occurred. */
  readonly seen = new Set<string>();
  readonly #random: Random;
  /** The ids of the versions that were written, for each twin in the same order. */
  readonly #versions: Record<Twin, string[]> = { batched: [], singles: [] };
  readonly #keyOfVersion: string[] = [];
  readonly #noise: Uint8Array;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
    this.#noise = this.#random.bytes(400_000);
  }

  /** Compares one batch. `maxWrites` limits the entries of one that writes. */
  async step(clients: readonly S3Client[], { maxWrites = 6 } = {}): Promise<void> {
    const random = this.#random;
    const [client, kind] = [pick(random, clients), pick(random, ['put', 'put', 'get', 'head', 'copy'] as const)];
    const order = shuffled(random, keys);
    const isWrite = kind === 'put' || kind === 'copy';
    const targets = isWrite
      ? order.splice(0, 1 + random.integer(maxWrites))
      : Array.from({ length: random.integer(40) }, () => pick(random, keys));
    const plans = targets.map((key) => this.#plan(kind, key, order));
    const reply = await client.ask(
      batch(
        kind,
        plans.map((plan) => plan('batched')),
        'batched',
      ),
    );
    const batched = resultsIn(reply);
    const singles: Outcome[] = [];
    for (const plan of plans) singles.push(await sendSingle(client, kind, plan('singles')));
    if (isWrite) this.#noteVersions({ batched, singles });
    const shown = (twin: Twin, results: Outcome[]) => results.map((each) => this.#comparable(twin, kind, each));
    expect(shown('batched', batched), kind).toEqual(shown('singles', singles));
    expect(reply.status).toBe(isWrite && singles.some(({ status }) => status !== 200) ? 422 : 200);
    for (const each of batched) this.seen.add(`${kind} ${'code' in each ? each.code : each.status}`);
  }

  async compareVersions(root: S3Client): Promise<void> {
    const listed = async (twin: Twin) =>
      (await root.listVersions(twin)).map((xml) => ['Key', 'Size', 'IsLatest'].map((name) => findText(xml, name)));
    expect(await listed('batched')).toEqual(await listed('singles'));
  }

  /** A copy reads one of the `sources`, which its batch does not write. */
  #plan(kind: Kind, key: string, sources: readonly string[]): (twin: Twin) => Entry {
    const random = this.#random;
    const some = (...choices: Record<string, string>[]): Record<string, string> =>
      Object.assign({}, ...choices.filter(() => random.integer(6) === 0));
    const read = kind === 'copy' ? pick(random, sources) : key;
    const older = this.#keyOfVersion.flatMap((each, at) => (each === read ? at : []));
    const version = older.length > 0 && random.integer(4) === 0 ? pick(random, older) : undefined;
    const versionIn = (twin: Twin) => (version === undefined ? undefined : this.#versions[twin][version]);
    if (kind === 'get' || kind === 'head') {
      const range = pick(random, ['bytes=1-2', 'bytes=-600', 'bytes=1000-', 'bytes=9999999-']);
      const conditions = pick(random, [{ 'if-none-match': '*' }, { 'if-match': '"other"' }]);
      const headers = some(
        { range },
        conditions,
        { 'x-amz-checksum-mode': 'ENABLED' },
        customerKey(pick(random, ['k', 'l'])),
      );
      return (twin) => ({ key, versionId: versionIn(twin), headers });
    }
    const sse = { 'x-amz-server-side-encryption': pick(random, ['AES256', 'aws:kms']) };
    const ofObject = {
      ...some({ 'content-type': 'text/plain', 'content-language': 'ü' }, { 'x-amz-meta-note': 'né' }),
      ...some({ 'x-amz-tagging': pick(random, ['a=secret', 'a=b']) }, { 'if-none-match': '*' }),
      ...pick(random, [{}, {}, {}, sse, sse, customerKey('k')]),
    };
    if (kind === 'copy') {
      const replace = { 'x-amz-metadata-directive': 'REPLACE', 'x-amz-tagging-directive': 'REPLACE' };
      const headers = { ...ofObject, ...some(replace, customerKey('k', 'x-amz-copy-source-')) };
      const source = (twin: Twin) =>
        `${twin}/${encode(read)}${version === undefined ? '' : `?versionId=${versionIn(twin)}`}`;
      return (twin) => ({ key, headers: { ...headers, 'x-amz-copy-source': source(twin) } });
    }
    const from = random.integer(100_000);
    const content = this.#noise.subarray(from, from + pick(random, sizes));
    const hashed = random.integer(3) === 0 ? 'other' : content;
    const checks = some(
      { 'content-md5': digest('md5', hashed) },
      { 'x-amz-checksum-sha256': digest('sha256', hashed) },
    );
    return () => ({ key, content, headers: { ...ofObject, ...checks } });
  }

  #noteVersions(results: Record<Twin, readonly Outcome[]>): void {
    for (const twin of twins)
      for (const result of results[twin]) {
        const id = 'headers' in result ? result.headers['x-amz-version-id'] : undefined;
        if (id === undefined) continue;
        this.#versions[twin].push(id);
        if (twin === 'batched') this.#keyOfVersion.push(result.key);
      }
  }

  #comparable(twin: Twin, kind: Kind, result: Outcome): object {
    const { key, status, content } = result;
    // The error of a single HEAD has no document.
    if ('code' in result)
      return kind === 'head' ? { key, status } : { ...result, message: result.message.replaceAll(twin, 'BUCKET') };
    const shown = Object.entries(result.headers).map(([name, value]) => {
      if (name.endsWith('version-id')) return [name, this.#versions[twin].indexOf(value)];
      // The ETag of an encrypted object may depend on its random key.
      return [name, name === 'last-modified' || (name === 'etag' && /-\d+"$/.test(value)) ? 'any' : value];
    });
    return { key, status, headers: Object.fromEntries(shown), content: content && digest('sha256', content) };
  }
}

const ofConnection = /^(date|server|connection|keep-alive|x-amz-request-id|x-amz-id-2|x-content-type-options)$/;
const methods = { get: 'GET', head: 'HEAD', put: 'PUT', copy: 'PUT' } as const;

async function sendSingle(
  client: S3Client,
  kind: Kind,
  { key, versionId, headers = {}, content }: Entry,
): Promise<Outcome> {
  const request: Ask = {
    method: methods[kind],
    target: `/singles/${encode(key)}${versionId === undefined ? '' : `?versionId=${versionId}`}`,
    headers: Object.entries(headers).map(([name, text]) => [name, Buffer.from(text).toString('latin1')]),
    ...(methods[kind] === 'PUT' && { body: content ?? new Uint8Array() }),
  };
  const answer = await client.ask(request);
  const { status, body } = answer;
  const text = (name: string) => findText(body.toString(), name)?.replaceAll('&apos;', "'") ?? '';
  if (status >= 400) return { key, status, code: text('Code'), message: text('Message') };
  return { key, status, headers: headersOf(kind, answer), ...(kind === 'get' && status !== 304 && { content: body }) };
}

function headersOf(kind: Kind, { headers, body }: S3Answer): Record<string, string> {
  const isOfReply = (name: string) =>
    ofConnection.test(name) || (methods[kind] === 'PUT' && name.startsWith('content-'));
  const own = Object.entries(headers).filter(([name]) => !isOfReply(name));
  // The result of a copy has the elements of its document as headers.
  const elements = kind === 'copy' ? [...body.toString().matchAll(/<(ETag|Checksum\w+)>/g)] : [];
  return Object.fromEntries([
    ...own.map(([name, value]) => [name, Buffer.from(String(value), 'latin1').toString()]),
    ...elements.map(([, name = '']) => [
      name.toLowerCase().replace('checksum', 'x-amz-checksum-'),
      findText(body.toString(), name),
    ]),
  ]);
}
