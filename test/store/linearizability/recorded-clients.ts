/**
 * Clients that write, copy, read, delete and list a few objects, with and without conditions, and record everything
 * they see. Each bucket has another versioning state, and the state of one bucket keeps changing. In addition, one
 * reader per server asks only that server, whether or not it is ready, because that is where stale data would appear.
 */
import { expect, vi } from 'vitest';
import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import { findText, type S3Answer, type S3Client } from '../../support/client.ts';
import { findViolation, type Operation } from './checker.ts';

export type Servers = {
  readonly clients: readonly S3Client[];
  /** The positions in `clients` to which a load balancer would send requests now. */
  ready(): Promise<readonly number[]>;
  /** The end of the servers' logs, for the message of a failure. */
  logs(): string;
};

export type Workload = {
  readonly clients: number;
  /** The longest pause between two requests of a client. Pauses keep the machine from being overloaded. */
  readonly maxPauseMs: number;
};

export type Verdict = {
  /** For each object, the first operation that no order explains. */
  readonly violations: readonly (Operation & { readonly object: string })[];
};

/** The buckets are named after their versioning state. */
export const recordedBuckets = ['never', 'enabled', 'suspended', 'changing'] as const;
const keys = ['a', 'b'];
const answerTimeoutMs = 3_000;

type Request = Parameters<S3Client['ask']>[0];
type Answer = S3Answer | 'not sent' | 'unknown';
type Seen = { readonly value: string; readonly etag: string };
type Change = Pick<Operation, 'value' | 'onlyIf'>;
type Listing = Pick<Operation, 'calledMs' | 'returnedMs'> & {
  readonly bucket: string;
  readonly etags: ReadonlyMap<string, string>;
};
type Headers = NonNullable<Request['headers']>;

export class RecordedClients {
  readonly #servers: Servers;
  readonly #random: Random;
  readonly #workload: Workload;
  /** By object, such as `/never/a`. */
  readonly #histories = new Map<string, Operation[]>();
  readonly #valueOfEtag = new Map<string, string>();
  /** The listings are checked at the end, when the values of all ETags are known. */
  readonly #listings: Listing[] = [];
  /** The value of each acknowledged write in the bucket that keeps all versions, by the target that reads it. */
  readonly #versions = new Map<string, string>();
  /** What was last read or written of each object. */
  readonly #seen = new Map<string, Seen>();
  readonly #stop = new AbortController();
  #running: Promise<unknown> = Promise.resolve();
  #ready: readonly number[] = [];
  /** All clients use the same bucket for a while, so that their requests collide. */
  #bucket: string = recordedBuckets[0];
  #writes = 0;
  /** The number of requests that were sent. */
  requests = 0;
  /** The number of acknowledged writes. */
  acknowledged = 0;

  constructor(servers: Servers, random: Random, workload: Workload = { clients: 4, maxPauseMs: 20 }) {
    this.#servers = servers;
    this.#random = random;
    this.#workload = workload;
  }

  /** Creates the buckets unless they exist, and starts the clients. */
  async start(): Promise<void> {
    const balancing = this.#balance();
    for (const bucket of recordedBuckets) await this.#insist({ method: 'PUT', target: `/${bucket}` });
    await this.#insist(versioningRequest('enabled', 'Enabled'));
    await this.#insist(versioningRequest('suspended', 'Suspended'));
    const workers = Array.from({ length: this.#workload.clients }, () => this.#work());
    const watchers = this.#servers.clients.map((_, at) => this.#watch(at));
    this.#running = Promise.all([balancing, this.#rotateBuckets(), ...workers, ...watchers]);
    this.#running.catch(() => undefined); // `end` reports the failure.
  }

  /** Resolves after more writes were acknowledged; rejects if that takes longer than `ms`. */
  async progress(writes: number, ms: number): Promise<void> {
    const [startedMs, goal] = [performance.now(), this.acknowledged + writes];
    while (this.acknowledged < goal) {
      if (performance.now() - startedMs > ms) {
        throw new Error(`no ${writes} writes within ${ms} ms\n${this.#servers.logs()}`);
      }
      await sleep(20);
    }
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }

  /**
   * Reads all objects and all acknowledged versions through every server, and returns their number. Call this after
   * `stop`. A read that fails is repeated for at most `ms`.
   */
  async verify(ms: number): Promise<number> {
    const objects = recordedBuckets.flatMap((bucket) => keys.map((key) => `/${bucket}/${key}`));
    const verifyOn = async (client: S3Client) => {
      const get = async (target: string) => {
        const answer = await client.ask({ method: 'GET', target });
        expect(answer.status, String(answer.body)).toBeOneOf([200, 404]);
        return answer;
      };
      const read = (target: string) => vi.waitFor(() => get(target), { timeout: ms, interval: 200 });
      for (const target of objects) {
        const calledMs = performance.now();
        this.#recordRead(target, await read(target), calledMs);
      }
      for (const [target, value] of this.#versions) expect(String((await read(target)).body), target).toBe(value);
    };
    await Promise.all(this.#servers.clients.map(verifyOn));
    return objects.length + this.#versions.size;
  }

  /** Stops the clients and checks what they saw. */
  async end(): Promise<Verdict> {
    await this.stop();
    for (const client of this.#servers.clients) client[Symbol.dispose]();
    for (const listing of this.#listings.splice(0)) this.#recordListing(listing);
    const violations = [...this.#histories].flatMap(([object, history]) => {
      const violation = findViolation(history);
      return violation === undefined ? [] : [{ object, ...violation }];
    });
    return { violations };
  }

  async #balance(): Promise<void> {
    while (!this.#stop.signal.aborted) {
      this.#ready = await this.#servers.ready();
      await sleep(200);
    }
  }

  /** Visits all buckets in a random order, again and again. */
  async #rotateBuckets(): Promise<void> {
    while (!this.#stop.signal.aborted) {
      for (const bucket of shuffled(this.#random, recordedBuckets)) {
        this.#bucket = bucket;
        const goal = this.acknowledged + 20;
        while (this.acknowledged < goal && !this.#stop.signal.aborted) await sleep(5);
      }
    }
  }

  async #work(): Promise<void> {
    const steps: readonly ((object: string) => Promise<unknown>)[] = [
      (object) => this.#read(object),
      (object) => this.#read(object),
      (object) => this.#read(object),
      (object) => this.#put(object),
      (object) => this.#put(object),
      (object) => this.#put(object),
      (object) => this.#copy(object),
      (object) => this.#uploadInParts(object),
      (object) => this.#copyOntoItself(object),
      (object) => this.#delete(object),
      () => this.#list(),
      () => this.#changeVersioning(),
    ];
    while (!this.#stop.signal.aborted) {
      await pick(this.#random, steps)(this.#anyObject());
      await this.#pause();
    }
  }

  async #watch(server: number): Promise<void> {
    while (!this.#stop.signal.aborted) {
      await this.#read(this.#anyObject(), server);
      await this.#pause();
    }
  }

  #pause(): Promise<void> {
    return sleep(this.#random.integer(this.#workload.maxPauseMs + 1));
  }

  #anyObject(): string {
    return `/${this.#bucket}/${pick(this.#random, keys)}`;
  }

  /** No condition, or that there is no object, or that the object is still the one that was last seen. */
  #anyCondition(object: string): Pick<Change, 'onlyIf'> & { readonly headers: Headers } {
    const seen = this.#seen.get(object);
    const choice = this.#random.integer(4);
    if (choice === 0) return { headers: [] };
    if (choice === 1 || seen === undefined) return { headers: [['if-none-match', '*']], onlyIf: { value: undefined } };
    return { headers: [['if-match', seen.etag]], onlyIf: { value: seen.value } };
  }

  #put(object: string): Promise<void> {
    const value = this.#newValue();
    return this.#write(object, value, { method: 'PUT', target: object, body: Buffer.from(value) });
  }

  async #copy(object: string): Promise<void> {
    const value = this.#newValue();
    const source = `/never/sources/${this.#writes}`;
    if (!isOk(await this.#ask({ method: 'PUT', target: source, body: Buffer.from(value) }))) return;
    await this.#write(object, value, { method: 'PUT', target: object, headers: [['x-amz-copy-source', source]] });
    await this.#ask({ method: 'DELETE', target: source });
  }

  /** Each of the three requests may go to another server. */
  async #uploadInParts(object: string): Promise<void> {
    const value = this.#newValue();
    const created = await this.#ask({ method: 'POST', target: `${object}?uploads=` });
    if (!isOk(created)) return;
    const id = findText(created.body.toString(), 'UploadId');
    const partTarget = `${object}?partNumber=1&uploadId=${id}`;
    const part = await this.#ask({ method: 'PUT', target: partTarget, body: Buffer.from(value) });
    if (!isOk(part)) return;
    const parts = `<Part><PartNumber>1</PartNumber><ETag>${part.etag}</ETag></Part>`;
    const body = Buffer.from(`<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`);
    await this.#write(object, value, { method: 'POST', target: `${object}?uploadId=${id}`, body });
  }

  /** Such a copy changes only metadata, so it must never bring back content that was replaced. */
  async #copyOntoItself(object: string): Promise<void> {
    const headers = [
      ['x-amz-copy-source', object],
      ['x-amz-metadata-directive', 'REPLACE'],
    ] as const;
    await this.#ask({ method: 'PUT', target: object, headers });
  }

  #write(object: string, value: string, request: Request): Promise<void> {
    const { headers, ...condition } = this.#anyCondition(object);
    const conditional = { ...request, headers: [...(request.headers ?? []), ...headers] };
    return this.#change(object, conditional, { value, ...condition });
  }

  #delete(object: string): Promise<void> {
    const seen = this.#random.integer(2) === 0 ? this.#seen.get(object) : undefined;
    const request = { method: 'DELETE', target: object };
    if (seen === undefined) return this.#change(object, request, { value: undefined });
    const change = { value: undefined, onlyIf: { value: seen.value } };
    return this.#change(object, { ...request, headers: [['if-match', seen.etag]] }, change);
  }

  async #changeVersioning(): Promise<void> {
    if (this.#bucket !== 'changing') return;
    await this.#ask(versioningRequest('changing', pick(this.#random, ['Enabled', 'Suspended'])));
  }

  #newValue(): string {
    return `write ${++this.#writes}`;
  }

  async #change(object: string, request: Request, change: Change): Promise<void> {
    const { value } = change;
    const calledMs = performance.now();
    const answer = await this.#ask(request);
    if (answer === 'not sent') return;
    const times = { calledMs, returnedMs: performance.now() };
    const code = answer === 'unknown' ? undefined : findText(answer.body.toString(), 'Code');
    if (code === 'NoSuchKey') this.#record(object, { kind: 'read', value: undefined, ...times });
    else if (code === 'PreconditionFailed') this.#record(object, { kind: 'refused', ...change, ...times });
    else if (isOk(answer)) {
      this.acknowledged += 1;
      if (value !== undefined && object.startsWith('/enabled/'))
        this.#versions.set(`${object}?versionId=${String(answer.headers['x-amz-version-id'])}`, value);
      const etag = answer.etag || (findText(answer.body.toString(), 'ETag') ?? '');
      if (value !== undefined) this.#remember(object, { value, etag });
      this.#record(object, { kind: 'write', ...change, ...times });
    } else this.#record(object, { kind: 'write', ...change, calledMs, returnedMs: Infinity });
  }

  async #read(object: string, server?: number): Promise<void> {
    const calledMs = performance.now();
    this.#recordRead(object, await this.#ask({ method: 'GET', target: object }, server), calledMs);
  }

  #recordRead(object: string, answer: Answer, calledMs: number): void {
    if (typeof answer === 'string' || ![200, 404].includes(answer.status)) return;
    const value = answer.status === 200 ? answer.body.toString() : undefined;
    if (value !== undefined) this.#remember(object, { value, etag: answer.etag });
    this.#record(object, { kind: 'read', value, calledMs, returnedMs: performance.now() });
  }

  /** A listing reads all keys of a bucket at once. */
  async #list(): Promise<void> {
    const bucket = this.#bucket;
    const calledMs = performance.now();
    const answer = await this.#ask({ method: 'GET', target: `/${bucket}?delimiter=%2F&list-type=2` });
    if (!isOk(answer)) return;
    const returnedMs = performance.now();
    const found = answer.body.toString().matchAll(/<Key>(.*?)<\/Key>.*?<ETag>(.*?)<\/ETag>/gs);
    const etags = new Map([...found].map(([, key = '', etag = '']) => [key, etag.replaceAll('&quot;', '"')]));
    this.#listings.push({ bucket, etags, calledMs, returnedMs });
  }

  /** An ETag stays unknown only if its write got no answer and was never read. */
  #recordListing({ bucket, etags, calledMs, returnedMs }: Listing): void {
    for (const key of keys) {
      const etag = etags.get(key);
      const value = etag === undefined ? undefined : this.#valueOfEtag.get(etag);
      if (etag !== undefined && value === undefined) continue;
      this.#record(`/${bucket}/${key}`, { kind: 'read', value, calledMs, returnedMs });
    }
  }

  #remember(object: string, seen: Seen): void {
    this.#seen.set(object, seen);
    this.#valueOfEtag.set(seen.etag, seen.value);
  }

  #record(object: string, operation: Operation): void {
    const history = this.#histories.get(object) ?? [];
    history.push(operation);
    this.#histories.set(object, history);
  }

  /** Repeats a request until it succeeds. */
  async #insist(request: Request): Promise<void> {
    while (!isOk(await this.#ask(request))) await sleep(100);
  }

  async #ask(request: Request, server = pick(this.#random, this.#ready) as number | undefined): Promise<Answer> {
    const client = server === undefined ? undefined : this.#servers.clients[server];
    const answer = client === undefined ? 'not sent' : await send(client, request);
    if (answer !== 'not sent') this.requests += 1;
    if (typeof answer === 'string') await sleep(50);
    return answer;
  }
}

/** After a server error, a write may or may not have happened. */
async function send(client: S3Client, request: Request): Promise<Answer> {
  try {
    const answer = await withTimeout(client.ask(request));
    return answer.status < 500 ? answer : 'unknown';
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ECONNREFUSED' ? 'not sent' : 'unknown';
  }
}

function isOk(answer: Answer): answer is S3Answer & { readonly status: 200 | 204 } {
  return typeof answer !== 'string' && answer.status < 300 && !answer.body.includes('<Error>');
}

function versioningRequest(bucket: string, status: string): Request {
  const body = Buffer.from(`<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`);
  return { method: 'PUT', target: `/${bucket}?versioning=`, body };
}

function withTimeout<T>(work: Promise<T>): Promise<T> {
  const { promise, reject } = Promise.withResolvers<never>();
  const timer = setTimeout(() => reject(new Error('no answer')), answerTimeoutMs);
  work.catch(() => undefined); // The request may still fail after the timeout.
  return Promise.race([work, promise]).finally(() => clearTimeout(timer));
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
