/**
 * The folder into which one run of the benchmark writes, and its removal. The folder has a random name, so no other
 * client uses it.
 */
import { eachBounded } from '../../../base/async/promises.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import type { S3Client, S3ObjectVersion, S3Path, S3UploadPath } from '../../../clients/s3/client.ts';
import { unlessDenied } from '../../../clients/transfer/denied.ts';
import { prefixBelow, printS3Location } from '../../common/s3-location.ts';

const folderName = /(^|\/)copyset-bench-[a-z]{16}\/$/;
const objectName = /^(probe|shard|sample)-\d+$/;
const parallelDeletes = 16;
/** A request whose connection broke can take effect late, so the folder is listed again until it is empty. */
const maxRounds = 4;

export class RunFolder {
  readonly client: S3Client;
  readonly bucket: string;
  readonly prefix: string;
  /** Whether the versions must be deleted one by one, because a plain delete would only add a delete marker. */
  hasVersions = false;
  /** Not every key may list uploads, so the open ones are remembered. */
  readonly openUploads = new Set<S3UploadPath>();

  /** Returns a new folder below `parent`. */
  static below(client: S3Client, parent: S3Path, random: Random): RunFolder {
    const name = String.fromCharCode(...Array.from({ length: 16 }, () => 97 + random.integer(26)));
    return new RunFolder(client, { bucket: parent.bucket, key: `${prefixBelow(parent.key)}copyset-bench-${name}` });
  }

  constructor(client: S3Client, { bucket, key }: S3Path) {
    this.client = client;
    this.bucket = bucket;
    this.prefix = prefixBelow(key);
    if (folderName.test(this.prefix)) return;
    const advice = 'name a folder copyset-bench-…/, as `copyset ls` shows it';
    throw new CopysetError('request.invalid', `${this.url} is not the folder of a run; ${advice}`);
  }

  get url(): string {
    return printS3Location({ bucket: this.bucket, key: this.prefix });
  }

  path(kind: 'probe' | 'shard' | 'sample', number = 0): S3Path {
    return { bucket: this.bucket, key: `${this.prefix}${kind}-${number}` };
  }

  /** Deletes the run's uploads, objects, versions and delete markers. Resolves only after an empty listing. */
  async empty(): Promise<void> {
    const { client, bucket } = this;
    const abort = (upload: S3UploadPath) => client.abortUpload(upload).catch(unlessMissing);
    for (const upload of this.openUploads) await abort(upload);
    this.openUploads.clear();
    for (const upload of (await this.#listUploads().catch(unlessUnlistable)) ?? []) await abort(upload);
    const bounds = { atOnce: parallelDeletes, maxBytes: parallelDeletes, bytesOf: () => 1 };
    for (let round = 0; round < maxRounds; round++) {
      const objects = await this.listObjects();
      if (objects.length === 0) return;
      await eachBounded(objects, bounds, ({ key, ...version }) => client.delete({ bucket, key }, version));
    }
    throw new CopysetError('conflict', 'the store still lists objects that it has deleted');
  }

  async listObjects(): Promise<readonly S3ObjectVersion[]> {
    const { client, bucket, prefix } = this;
    const found: S3ObjectVersion[] = [];
    const pages = this.hasVersions ? client.listVersions(bucket, { prefix }) : client.list(bucket, { prefix });
    for await (const { objects } of pages)
      for (const object of objects)
        found.push({ key: object.key, ...('versionId' in object && { versionId: String(object.versionId) }) });
    return found.filter(({ key }) => this.#owns(key));
  }

  async mayListUploads(): Promise<boolean> {
    return (await this.#listUploads().catch(unlessUnlistable)) !== undefined;
  }

  async #listUploads(): Promise<readonly S3UploadPath[]> {
    const { client, bucket, prefix } = this;
    const pages = await Array.fromAsync(client.listUploads(bucket, { prefix }));
    return pages.flat().flatMap(({ key, uploadId }) => (this.#owns(key) ? [{ bucket, key, uploadId }] : []));
  }

  #owns(key: string): boolean {
    return key.startsWith(this.prefix) && objectName.test(key.slice(this.prefix.length));
  }
}

function unlessMissing(error: unknown): void {
  if (!isCopysetError(error, 'not_found')) throw error;
}

/** Returns undefined if the key may not list uploads. */
function unlessUnlistable(error: unknown): readonly never[] | undefined {
  return isCopysetError(error, 'unsupported') ? [] : unlessDenied(error);
}
