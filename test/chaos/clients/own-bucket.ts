/** A bucket that is not in the plan, as one node serves it. Its requests are logged, but are not in the history. */
import { hash } from 'node:crypto';
import { type Ask, findText, type S3Answer } from '../../support/client.ts';
import { Unavailable } from '../checks/deferred.ts';
import { rootKey } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { describeAnswer, endpointOf, isSuccess, send } from './endpoints.ts';

export type Headers = Readonly<Record<string, string>>;

export type ListedVersion = {
  readonly key: string;
  readonly id: string;
  readonly isMarker: boolean;
  readonly isLatest: boolean;
  readonly bytes: number;
  readonly etag: string;
  readonly modifiedMs: number;
};

export function timestampedName(kind: string): string {
  return `${kind}-${Math.floor(now()).toString(36)}`;
}

export class OwnBucket {
  readonly world: World;
  readonly name: string;
  readonly node: Node;

  constructor(world: World, name: string, node: Node) {
    this.world = world;
    this.name = name;
    this.node = node;
  }

  at(node: Node): OwnBucket {
    return new OwnBucket(this.world, this.name, node);
  }

  /** `path` is a key with its query. */
  async ask(method: string, path: string, content?: Uint8Array | string, more: Headers = {}): Promise<S3Answer> {
    const { world, node } = this;
    const body = typeof content === 'string' ? Buffer.from(content) : content;
    const headers = Object.entries({ ...more, ...(body && { 'content-md5': hash('md5', body, 'base64') }) });
    const ask: Ask = { method, target: `/${this.name}/${path}`, headers, ...(body && { body }) };
    const answer = await send(endpointOf(world.deployment.site(node.site), node), rootKey, ask);
    const result = isSuccess(answer) ? answer.status : describeAnswer(answer);
    world.timeline.log('requests', `root ${node.name} ${method} ${ask.target} -> ${result}`);
    return answer;
  }

  /** Like `ask`, but rejects with `Unavailable` unless the request succeeds. */
  async must(method: string, path: string, content?: Uint8Array | string, headers?: Headers): Promise<S3Answer> {
    const answer = await this.ask(method, path, content, headers);
    if (!isSuccess(answer)) throw this.#failure(`${method} ${path}`, answer);
    return answer;
  }

  async enableVersioning(): Promise<void> {
    await this.must(
      'PUT',
      '?versioning=',
      '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>',
    );
  }

  /** Returns undefined if the object or version does not exist. */
  async read(path: string): Promise<Buffer | undefined> {
    const answer = await this.ask('GET', path);
    if (answer.status !== 200 && answer.status !== 404) throw this.#failure(`GET ${path}`, answer);
    return answer.status === 200 ? answer.body : undefined;
  }

  async beginUpload(key: string): Promise<string> {
    return findText((await this.must('POST', `${key}?uploads=`)).body.toString(), 'UploadId') ?? '';
  }

  /** Completes an upload that has one part. */
  completeUpload(key: string, id: string, etag: string): Promise<S3Answer> {
    const part = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
    return this.ask('POST', `${key}?uploadId=${id}`, `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`);
  }

  async uploads(): Promise<{ readonly key: string; readonly id: string }[]> {
    const entries = (await this.must('GET', '?uploads=')).body.toString().match(/<Upload>.*?<\/Upload>/gs) ?? [];
    return entries.map((entry) => ({ key: findText(entry, 'Key') ?? '', id: findText(entry, 'UploadId') ?? '' }));
  }

  async versions(): Promise<ListedVersion[]> {
    return (await Array.fromAsync(this.pagesOfVersions())).flat();
  }

  async *pagesOfVersions(): AsyncGenerator<ListedVersion[]> {
    for (let query = '?versions='; ;) {
      const page = (await this.must('GET', query)).body.toString();
      yield (page.match(/<(Version|DeleteMarker)>.*?<\/\1>/gs) ?? []).map(parseVersion);
      if (findText(page, 'IsTruncated') !== 'true') return;
      const [key = '', id] = [findText(page, 'NextKeyMarker'), findText(page, 'NextVersionIdMarker')];
      query = `?key-marker=${encodeURIComponent(key)}&version-id-marker=${id}&versions=`;
    }
  }

  /** Deletes all versions and uploads. */
  async empty(): Promise<void> {
    for (const { key, id } of await this.uploads()) await this.must('DELETE', `${key}?uploadId=${id}`);
    for (const { key, id } of await this.versions()) await this.must('DELETE', `${key}?versionId=${id}`);
  }

  #failure(request: string, answer: S3Answer): Unavailable {
    return new Unavailable(`${this.node.name} answered ${request} in ${this.name} with ${describeAnswer(answer)}`);
  }
}

function parseVersion(entry: string): ListedVersion {
  const text = (name: string) => findText(entry, name) ?? '';
  return {
    key: text('Key'),
    id: text('VersionId'),
    isMarker: entry.startsWith('<DeleteMarker>'),
    isLatest: text('IsLatest') === 'true',
    bytes: Number(text('Size')),
    etag: text('ETag'),
    modifiedMs: Date.parse(text('LastModified')),
  };
}

export function versionIdOf({ headers }: S3Answer): string {
  return String(headers['x-amz-version-id'] ?? 'null');
}

/** The XML of a lifecycle rule. */
export function rule(filter: string, actions: string, status = 'Enabled'): string {
  return `<Rule><Status>${status}</Status><Filter>${filter}</Filter>${actions}</Rule>`;
}

export function expireAfter(days: number): string {
  return `<Expiration><Days>${days}</Days></Expiration>`;
}

export function lifecycleOf(...rules: string[]): string {
  return `<LifecycleConfiguration>${rules.join('')}</LifecycleConfiguration>`;
}
