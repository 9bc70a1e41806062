/** The requests of one tenant for one bucket at one endpoint. Every answer is logged, and searched for foreign data. */
import { createCipheriv, hash } from 'node:crypto';
import { makeToken } from '../../../src/clients/hub/format/tokens.ts';
import type { Ask, S3Answer } from '../../support/client.ts';
import type { Sighting, StoredObject } from '../checks/history.ts';
import { type BucketPlan, hubBucket } from '../deployment/plan.ts';
import { now, timeOf } from '../timeline.ts';
import type { World } from '../world.ts';
import { describeAnswer, type Endpoint, isSuccess, send, type Tenant } from './endpoints.ts';

/**
 * The content begins with the name of its tenant. Labels that differ only after `#` give contents that are 99 % equal.
 */
export function contentOf({ tenant, label, bytes }: StoredObject): Buffer {
  const [family = '', step] = label.split('#');
  const cipher = createCipheriv('aes-128-ctr', hash('md5', family, 'buffer'), Buffer.alloc(16));
  const noise = cipher.update(Buffer.alloc(bytes));
  if (step !== undefined) for (let at = Number(step); at < bytes; at += 199) noise[at] = Number(step);
  return Buffer.concat([Buffer.from(`property of ${tenant}: ${label}\n`), noise]);
}

/** Whether the answer has content or keys of this tenant. An error may repeat a key from the request. */
function reveals(answer: S3Answer, tenant: string): boolean {
  return (
    answer.body.includes(`property of ${tenant}`) || (isSuccess(answer) && answer.body.includes(`<Key>${tenant}/`))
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

  /** `path` is a key with its query. */
  s3(method: string, path: string, rest: Partial<Ask> = {}): Promise<S3Answer> {
    return this.#send({ method, target: `/${this.bucket.name}/${path}`, ...rest });
  }

  hub(method: string, path: string, lines?: readonly object[]): Promise<S3Answer> {
    const { accessKeyId, secretAccessKey } = this.tenant;
    const token = makeToken({ accessKeyId }, secretAccessKey, hubBucket);
    const body = lines && { body: Buffer.from(lines.map((line) => JSON.stringify(line)).join('\n')) };
    return this.#send({ method, target: `/_hf/${hubBucket}/${path}`, token, ...body });
  }

  async #send(ask: Ask): Promise<S3Answer> {
    const { world, tenant, endpoint } = this;
    const calledMs = now();
    const answer = await send(endpoint, tenant, ask);
    if (!isSuccess(answer)) this.lastFailure = describeAnswer(answer);
    const request = `${ask.method} ${ask.target} ${(ask.headers ?? []).flat().join(' ')}`;
    const result = isSuccess(answer) ? `${answer.status} ${answer.etag}` : this.lastFailure;
    world.timeline.log(
      'requests',
      `(sent ${timeOf(calledMs)}) ${tenant.name} ${endpoint.host.name} ${request} -> ${result}`,
    );
    const isTenant = tenant === world.hostile || world.tenants.includes(tenant);
    const victim = world.tenants.find(({ name }) => name !== tenant.name && reveals(answer, name));
    if (isTenant && victim !== undefined)
      world.timeline.report(
        'isolation',
        `${tenant.name} got bytes of ${victim.name} from ${endpoint.host.name}: ${request}`,
      );
    // An answer that may come from an independent bucket says nothing about the replicated one.
    return world.history.isIndependent(this.bucket.name, endpoint.site) && isTenant ? { ...answer, status: 0 } : answer;
  }

  /** Returns whether the object exists, or undefined if the read fails. Wrong bytes are a finding. */
  async exists(object: StoredObject, query = ''): Promise<boolean | undefined> {
    const answer =
      object.bucket === hubBucket
        ? await this.hub('GET', `${object.tenant}/model/resolve/main/${object.key}`)
        : await this.s3('GET', object.key + query);
    if (answer.status === 404) return answer.body.includes('NoSuchBucket') ? undefined : false;
    if (answer.status !== 200) return undefined;
    if (!answer.body.equals(contentOf(object)))
      this.world.timeline.report(
        'data',
        `${this.endpoint.host.name} returned wrong bytes for ${object.bucket}/${object.key}.`,
      );
    return true;
  }

  /** Records a read. By default, a client has made it through this session's endpoint. */
  record(seen: Pick<Sighting, 'object' | 'isPresent' | 'asOfMs'> & Partial<Sighting>): void {
    const { site, host } = this.endpoint;
    this.world.history.sightings.push({ kind: 'client', site, where: `at ${host.name}`, returnedMs: now(), ...seen });
  }
}
