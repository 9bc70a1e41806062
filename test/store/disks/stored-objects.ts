/** Objects that a test wrote, and that must be readable whatever happens to the disks. */
import { vi } from 'vitest';
import { S3Client } from '../../support/client.ts';
import type { DevProcess } from '../../support/dev-process.ts';

const bucket = 'models';

export class StoredObjects {
  readonly #keys: string[] = [];

  /**
   * Objects of different content: each has blocks of its own. Tries again like any client, since disks may be missing.
   */
  async write({ ready }: DevProcess, count: number): Promise<void> {
    using client = new S3Client(ready);
    if (this.#keys.length === 0) await client.createBucket(bucket);
    for (let at = 0; at < count; at++) {
      const key = `object-${this.#keys.length}`;
      await vi.waitFor(() => client.put(bucket, key, bodyOf(key)), { timeout: 60_000, interval: 500 });
      this.#keys.push(key);
    }
  }

  /** Rejects if an object cannot be read or has other bytes. */
  async verify({ ready }: DevProcess): Promise<void> {
    using client = new S3Client(ready);
    for (const key of this.#keys) {
      const answer = await client.get(bucket, key);
      if (answer?.body.equals(bodyOf(key)) !== true) throw new Error(`${key} has other bytes`);
    }
  }

  async delete({ ready }: DevProcess, keys: readonly string[]): Promise<void> {
    using client = new S3Client(ready);
    for (const key of keys) {
      await client.delete(bucket, key);
      this.#keys.splice(this.#keys.indexOf(key), 1);
    }
  }
}

function bodyOf(key: string): Buffer {
  return Buffer.from(key.repeat(500));
}
