/** Keeps the copy of an encrypted object from being stored as plain text in another service. */
import { Semaphore } from '../../base/async/semaphore.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import type { S3Client, S3Encryption, S3Path } from '../s3/client.ts';
import { isDenied, unlessDenied } from './denied.ts';

const advice = 'let the target encrypt objects, or accept that with --plain-text';
/** So many copies may become plain text for a moment. A command has up to a thousand small ones ready at once. */
const maxTrials = 8;
const maxWaiting = 2 ** 14;

export class EncryptedCopies {
  readonly #client: S3Client;
  /** Some services ignore the request to encrypt, which only a stored object reveals. */
  #service: 'unknown' | 'encrypts' | 'ignores' = 'unknown';
  readonly #trials = new Semaphore('first encrypted copies', maxTrials, maxWaiting);

  constructor(client: S3Client) {
    this.#client = client;
  }

  /**
   * Calls `write` with the encryption to ask for. That is SSE-S3, because the named keys of the source do not exist in
   * the target, or nothing if the bucket has a default. Rejects if the target does not encrypt the copy.
   */
  async write<T>(path: S3Path, write: (encryptedAs: S3Encryption) => Promise<T>): Promise<T> {
    using trial = this.#service === 'unknown' ? await this.#trials.acquire() : undefined;
    if (this.#service === 'encrypts') trial?.release();
    if (this.#service === 'ignores') throw ignored();
    const asked = (await this.#hasDefault(path.bucket)) ? {} : { encryption: 'AES256' };
    const written = await write(asked).catch((cause: unknown) => {
      if (!('encryption' in asked) || !isCopysetError(cause, 'unsupported', 'request.invalid')) throw cause;
      const problem = `it is encrypted, and the target refuses an encrypted copy (${cause.message})`;
      throw new CopysetError(cause.code, `${problem}; ${advice}`, { cause, details: cause.details });
    });
    if (this.#service === 'encrypts') return written;
    const stored = await this.#client.head(path).catch(unlessDenied);
    if (stored === undefined) return written;
    this.#service = stored.encryption === undefined ? 'ignores' : 'encrypts';
    if (this.#service === 'encrypts') return written;
    await this.#deleteNewest(path, stored.hasVersionId === true).catch(throwIfBug);
    throw ignored();
  }

  /** This is read for each copy, because a target runs for years, and somebody may remove the default meanwhile. */
  async #hasDefault(bucket: string): Promise<boolean> {
    try {
      return /<SSEAlgorithm>/.test((await this.#client.getBucketSetting(bucket, 'encryption')) ?? '');
    } catch (error) {
      if (isDenied(error) || isCopysetError(error, 'unsupported', 'not_found', 'request.invalid')) return false;
      throw error;
    }
  }

  async #deleteNewest(path: S3Path, hasVersions: boolean): Promise<void> {
    if (!hasVersions) return await this.#client.delete(path);
    for await (const { objects } of this.#client.listVersions(path.bucket, { prefix: path.key })) {
      const [newest] = objects;
      if (newest?.key === path.key) await this.#client.delete(path, { versionId: newest.versionId });
      return;
    }
  }
}

function ignored(): CopysetError {
  return new CopysetError('request.invalid', `it is encrypted, but the target stores plain text; ${advice}`);
}
