/**
 * A small S3 client for tests from outside, with keep-alive connections and without the product's code. Keys must
 * consist of characters that URLs allow unescaped.
 */
import { once } from 'node:events';
import { Agent, type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import { emptySha256, sha256Hex, sign } from './s3-signer.ts';

export type S3Target = {
  readonly endpoint: string;
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  /** The certificate of an endpoint that uses TLS. It must be valid for `localhost`. */
  readonly ca?: string | undefined;
  /** The client's clock if it differs from the machine's. */
  readonly wallMs?: () => number;
  /** A request that takes longer is given up. By default there is no limit. */
  readonly timeoutMs?: number;
};
export type S3Answer = {
  readonly status: number;
  readonly etag: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
};
export type Listed = { readonly key: string; readonly bytes: number; readonly etag: string };

export type UploadedParts = { readonly etag: string; readonly partEtags: readonly string[] };

export type Ask = {
  readonly method: string;
  /** Path and query, sorted and encoded. */
  readonly target: string;
  readonly body?: Uint8Array;
  readonly headers?: readonly (readonly [string, string])[];
  /** The last byte of the body is sent when this resolves. */
  readonly lastByteAfter?: Promise<void>;
  /** A token of the Hub, which replaces the signature. */
  readonly token?: string;
  /** The value of `x-amz-content-sha256`, if it is not the hash of the body. */
  readonly payload?: string;
  /** The service for which the request is signed, if it is not S3. */
  readonly service?: string;
  /** Set for an anonymous request, and for one whose URL or body has the signature. */
  readonly isUnsigned?: boolean;
};

/** The store returned an error. */
export class S3Refusal extends Error {
  readonly status: number;

  constructor({ method, target }: Ask, { status, body }: S3Answer) {
    super(`${method} ${target} was answered ${status}: ${body.toString().slice(0, 500)}`);
    this.status = status;
  }
}

/** For `catch`: returns the store's error and rethrows any other. */
export function refusal(error: unknown): S3Refusal {
  if (error instanceof S3Refusal) return error;
  throw error;
}

/** `using` closes its connections. */
export class S3Client {
  readonly #target: S3Target;
  readonly #url: URL;
  readonly #agent: Agent;

  constructor(target: S3Target) {
    this.#target = target;
    this.#url = new URL(target.endpoint);
    const { ca } = target;
    this.#agent =
      ca === undefined
        ? new Agent({ keepAlive: true })
        : new HttpsAgent({ keepAlive: true, ca, servername: 'localhost' });
  }

  async createBucket(bucket: string): Promise<void> {
    await this.#expectOk({ method: 'PUT', target: `/${bucket}` });
  }

  async enableVersioning(bucket: string): Promise<void> {
    const body = Buffer.from('<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');
    await this.#expectOk({ method: 'PUT', target: `/${bucket}?versioning=`, body });
  }

  /** Returns the ETag. */
  async put(bucket: string, key: string, body: Uint8Array): Promise<string> {
    return (await this.#expectOk({ method: 'PUT', target: `/${bucket}/${key}`, body })).etag;
  }

  /** Uploads in parts and returns the ETags of the object and of its parts. */
  async putParts(bucket: string, key: string, parts: readonly Uint8Array[]): Promise<UploadedParts> {
    const target = `/${bucket}/${key}`;
    const created = await this.#expectOk({ method: 'POST', target: `${target}?uploads=` });
    const upload = textOf(created, 'UploadId');
    const partEtags: string[] = [];
    for (const [at, body] of parts.entries()) {
      const part = await this.#expectOk({
        method: 'PUT',
        target: `${target}?partNumber=${at + 1}&uploadId=${upload}`,
        body,
      });
      partEtags.push(part.etag);
    }
    const lines = partEtags.map((etag, at) => `<Part><PartNumber>${at + 1}</PartNumber><ETag>${etag}</ETag></Part>`);
    const body = Buffer.from(`<CompleteMultipartUpload>${lines.join('')}</CompleteMultipartUpload>`);
    const completed = await this.#expectOk({ method: 'POST', target: `${target}?uploadId=${upload}`, body });
    return { etag: textOf(completed, 'ETag'), partEtags };
  }

  async copy(bucket: string, from: string, to: string): Promise<string> {
    const headers = [['x-amz-copy-source', `/${bucket}/${from}`]] as const;
    return textOf(await this.#expectOk({ method: 'PUT', target: `/${bucket}/${to}`, headers }), 'ETag');
  }

  /** Undefined if the object does not exist. */
  async get(bucket: string, key: string): Promise<S3Answer | undefined> {
    const ask = { method: 'GET', target: `/${bucket}/${key}` };
    const answer = await this.ask(ask);
    if (answer.status === 404 && answer.body.includes('<Code>NoSuchKey</Code>')) return undefined;
    return expectOk(ask, answer);
  }

  async delete(bucket: string, key: string): Promise<void> {
    await this.#expectOk({ method: 'DELETE', target: `/${bucket}/${key}` });
  }

  async list(bucket: string): Promise<Listed[]> {
    const listed: Listed[] = [];
    for (let query = 'list-type=2'; query !== '';) {
      const { body } = await this.#expectOk({ method: 'GET', target: `/${bucket}?${query}` });
      const text = body.toString();
      for (const [, entry = ''] of text.matchAll(/<Contents>(.*?)<\/Contents>/gs)) listed.push(listedIn(entry));
      const token = findText(text, 'NextContinuationToken');
      query = token === undefined ? '' : `continuation-token=${encodeURIComponent(token)}&list-type=2`;
    }
    return listed;
  }

  /** Returns the XML of each version and delete marker. */
  async listVersions(bucket: string): Promise<string[]> {
    const versions: string[] = [];
    for (let query = 'versions='; ;) {
      const page = (await this.#expectOk({ method: 'GET', target: `/${bucket}?${query}` })).body.toString();
      versions.push(...(page.match(/<(Version|DeleteMarker)>.*?<\/\1>/gs) ?? []));
      if (findText(page, 'IsTruncated') !== 'true') return versions;
      const [key = '', id] = [findText(page, 'NextKeyMarker'), findText(page, 'NextVersionIdMarker')];
      query = `key-marker=${encodeURIComponent(key)}&version-id-marker=${id}&versions=`;
    }
  }

  /** Sends any request; rejects if the connection ends before the response is complete. */
  async ask({
    method,
    target,
    body,
    headers = [],
    lastByteAfter,
    token,
    isUnsigned,
    payload,
    service = 's3',
  }: Ask): Promise<S3Answer> {
    const length = body === undefined ? [] : ([['content-length', String(body.byteLength)]] as const);
    const signed = sign(this.#target, {
      method,
      target,
      service,
      headers: [['host', this.#url.host], ...length, ...headers],
      payload: payload ?? (body === undefined ? emptySha256 : sha256Hex(body)),
      amzDate: new Date(this.#target.wallMs?.() ?? Date.now()).toISOString().replace(/[-:]|\.\d+/g, ''),
    });
    const asking = request({
      protocol: this.#url.protocol,
      host: this.#url.hostname,
      port: this.#url.port,
      agent: this.#agent,
      method,
      path: target,
      signal: this.#target.timeoutMs === undefined ? undefined : AbortSignal.timeout(this.#target.timeoutMs),
    });
    for (const [name, value] of isUnsigned ? [...length, ...headers] : signed.headers) asking.setHeader(name, value);
    if (token !== undefined && !isUnsigned) asking.setHeader('authorization', `Bearer ${token}`);
    asking.on('error', () => undefined); // an error rejects the promise below; later errors show as an incomplete body
    // The answer or an error can come before the last byte is sent.
    const responding = once(asking, 'response');
    responding.catch(() => undefined);
    if (body !== undefined && lastByteAfter !== undefined) {
      asking.write(body.subarray(0, -1));
      await lastByteAfter;
      asking.end(body.subarray(-1));
    } else asking.end(body);
    const [response] = (await responding) as [IncomingMessage];
    const { statusCode: status = 0, headers: received } = response;
    return { status, etag: received.etag ?? '', headers: received, body: Buffer.concat(await response.toArray()) };
  }

  [Symbol.dispose](): void {
    this.#agent.destroy();
  }

  async #expectOk(ask: Ask): Promise<S3Answer> {
    return expectOk(ask, await this.ask(ask));
  }
}

function expectOk(ask: Ask, answer: S3Answer): S3Answer {
  const isFailure = answer.headers['content-type'] === 'application/xml' && answer.body.includes('<Error>');
  if (answer.status >= 300 || isFailure) throw new S3Refusal(ask, answer);
  return answer;
}

function listedIn(entry: string): Listed {
  const text = (name: string) => findText(entry, name) ?? '';
  return { key: text('Key'), bytes: Number(text('Size')), etag: text('ETag') };
}

function textOf({ body }: S3Answer, name: string): string {
  const text = findText(body.toString(), name);
  if (text === undefined) throw new Error(`no ${name} in ${body.toString()}`);
  return text;
}

export function findText(xml: string, name: string): string | undefined {
  const text = new RegExp(`<${name}>(.*?)</${name}>`).exec(xml)?.[1];
  return text?.replaceAll('&quot;', '"').replaceAll('&#34;', '"');
}
