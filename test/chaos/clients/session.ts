/** The requests of one tenant for one bucket at one endpoint. Every answer is logged, and searched for foreign data. */
import { createCipheriv, hash } from 'node:crypto';
import { pick, type Random } from '../../../src/base/random.ts';
import type { Ask, S3Answer } from '../../support/client.ts';
import { type HeaderList, withCanonicalQuery } from '../../support/s3-signer.ts';
import type { Read, Request, Sighting, StoredObject } from '../checks/history.ts';
import type { BucketPlan } from '../deployment/plan.ts';
import { now, timeOf } from '../timeline.ts';
import type { World } from '../world.ts';
import { chooseEndpoint, describeAnswer, type Endpoint, isSuccess, send, type Tenant } from './endpoints.ts';
import { hubTokenOf, withProof } from './signatures.ts';

/**
 * The content begins with the name of its tenant. Labels that differ only after `#` give contents that are 99 % equal.
 */
export function contentOf({ tenant, label, bytes }: Pick<StoredObject, 'tenant' | 'label' | 'bytes'>): Buffer {
  const [family = '', step] = label.split('#');
  const cipher = createCipheriv('aes-128-ctr', hash('md5', family, 'buffer'), Buffer.alloc(16));
  const noise = cipher.update(Buffer.alloc(bytes));
  if (step !== undefined) for (let at = Number(step); at < bytes; at += 199) noise[at] = Number(step);
  return Buffer.concat([Buffer.from(`property of ${tenant}: ${label}\n`), noise]);
}

/** The nodes trust the test like a proxy that ends TLS, so that it can send secrets to those that have none. */
export const overTls = ['x-forwarded-proto', 'https'] as const;

/** The headers for SSE-C. The key is derived from `secret`. */
export function ownKeyHeaders(secret: string): HeaderList {
  const key = hash('sha256', secret, 'buffer');
  const name = 'x-amz-server-side-encryption-customer';
  return [
    overTls,
    [`${name}-algorithm`, 'AES256'],
    [`${name}-key`, key.toString('base64')],
    [`${name}-key-md5`, hash('md5', key, 'base64')],
  ];
}

/** Returns a body with its checksum. */
export function documentOf(content: string | Buffer, headers: HeaderList = []): Partial<Ask> {
  const body = Buffer.from(content);
  return { body, headers: [['content-md5', hash('md5', body, 'base64')], ...headers] };
}

/** Whether the answer has content or keys of this tenant. An error may repeat a key from the request. */
function reveals(answer: S3Answer, tenant: string): boolean {
  return (
    answer.body.includes(`property of ${tenant}`) ||
    (isSuccess(answer) && ['<Key>', '"id":"'].some((start) => answer.body.includes(`${start}${tenant}/`)))
  );
}

export class Session {
  readonly world: World;
  readonly tenant: Tenant;
  readonly bucket: BucketPlan;
  readonly endpoint: Endpoint;
  /** The last answer that was not a success, for the text of a finding. */
  lastFailure = '';

  constructor(world: World, tenant: Tenant, bucket: BucketPlan, endpoint: Endpoint) {
    this.world = world;
    this.tenant = tenant;
    this.bucket = bucket;
    this.endpoint = endpoint;
  }

  as(tenant: Tenant): Session {
    return new Session(this.world, tenant, this.bucket, this.endpoint);
  }

  at(endpoint: Endpoint): Session {
    return new Session(this.world, this.tenant, this.bucket, endpoint);
  }

  /** Returns a session at any endpoint of the site, which by default is any that still has the replicated bucket. */
  elsewhere(random: Random, site = pick(random, this.bucket.sites)): Session {
    const { deployment, history } = this.world;
    return history.isIndependent(this.bucket.name, site)
      ? this
      : this.at(chooseEndpoint(deployment.site(site), random));
  }

  deal<T>(random: Random, name: string, cards: readonly T[]): T {
    return this.world.history.decks.deal(random, name, cards);
  }

  /** `path` is a key with its query. */
  s3(method: string, path: string, rest: Partial<Ask> = {}): Promise<S3Answer> {
    const target = `/${this.bucket.name}/${path.includes('?') ? withCanonicalQuery(path) : path}`;
    return this.send({ method, target, ...rest });
  }

  hub(method: string, path: string, lines?: readonly object[]): Promise<S3Answer> {
    const token = hubTokenOf(this.endpoint, this.tenant, this.bucket.name);
    const body = lines && { body: Buffer.from(lines.map((line) => JSON.stringify(line)).join('\n')) };
    return this.send({ method, target: `/_hf/${this.bucket.name}/${path}`, token, ...body });
  }

  async send(ask: Ask): Promise<S3Answer> {
    const { world, tenant, endpoint } = this;
    const calledMs = now();
    const answer = await send(endpoint, tenant, withProof(endpoint, tenant, ask));
    if (!isSuccess(answer)) this.lastFailure = describeAnswer(answer);
    const sender = tenant.disguise === undefined ? tenant.name : `${tenant.name} with ${tenant.disguise}`;
    const request = `${ask.method} ${ask.target} ${(ask.headers ?? []).flat().join(' ')}`;
    const result = isSuccess(answer) ? `${answer.status} ${answer.etag}` : this.lastFailure;
    world.timeline.log(
      'requests',
      `(sent ${timeOf(calledMs)}) ${sender} ${endpoint.host.name} ${request} -> ${result}`,
    );
    const isTenant = [world.hostile, ...world.tenants].some(({ name }) => name === tenant.name);
    const victim = world.tenants.find(({ name }) => isTenant && name !== tenant.name && reveals(answer, name));
    if (victim !== undefined)
      world.timeline.report(
        'isolation',
        `${sender} got bytes of ${victim.name} from ${endpoint.host.name}: ${request}`,
      );
    // An answer that may come from an independent bucket says nothing about the replicated one.
    return world.history.isIndependent(this.bucket.name, endpoint.site) && isTenant ? { ...answer, status: 0 } : answer;
  }

  /** Returns whether the object exists, or undefined if the read fails. Wrong bytes or headers are a finding. */
  async exists(object: StoredObject, query = ''): Promise<boolean | undefined> {
    return this.presenceIn(await this.read(object, query));
  }

  /** Reads and verifies the object, or its bytes from `range[0]` up to and including `range[1]`. */
  async read(object: StoredObject, query = '', range?: readonly [number, number]): Promise<S3Answer> {
    const headers = [...(object.hasOwnKey ? ownKeyHeaders(object.key) : [])];
    if (range !== undefined) headers.push(['range', `bytes=${range.join('-')}`]);
    const answer =
      object.repository === undefined
        ? await this.s3('GET', object.key + query, { headers })
        : await this.hub('GET', `${object.tenant}/${object.repository}/resolve/main/${object.key}`);
    if (this.presenceIn(answer) !== true) return answer;
    if (!answer.body.equals(contentOf(object).subarray(range?.[0], range && range[1] + 1)))
      this.reportWrong(object, 'bytes');
    for (const [name, value] of Object.entries({ ...object.headers, ...(object.etag && { etag: object.etag }) }))
      if (answer.headers[name] !== value)
        this.reportWrong(object, `${name} (${String(answer.headers[name])}, not ${value})`);
    return answer;
  }

  /** A bucket that is missing in one of its sites has no objects there. */
  presenceIn({ status, body }: S3Answer): boolean | undefined {
    if (status !== 404) return status === 200 || status === 206 || undefined;
    return body.includes('NoSuchBucket') && !this.bucket.sites.includes(this.endpoint.site) ? undefined : false;
  }

  reportWrong({ key }: Pick<StoredObject, 'key'>, what: string): void {
    this.world.timeline.report(
      'data',
      `${this.endpoint.host.name} returned the wrong ${what} for ${this.bucket.name}/${key}.`,
    );
  }

  /** Describes a request that is sent now. */
  begin(key: string): Request & { readonly key: string } {
    return { bucket: this.bucket.name, key, site: this.endpoint.site, calledMs: now(), returnedMs: Infinity };
  }

  /** Describes a read that a client has just made through this session's endpoint. */
  readAsOf(asOfMs: number): Read {
    const { site, host } = this.endpoint;
    return { kind: 'client', site, where: `at ${host.name}`, asOfMs, returnedMs: now() };
  }

  record(seen: Pick<Sighting, 'object' | 'isPresent' | 'asOfMs'> & Partial<Sighting>): void {
    this.world.history.sightings.push({ ...this.readAsOf(seen.asOfMs), ...seen });
  }
}
