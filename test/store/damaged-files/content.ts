/** The objects that the store has acknowledged: with copies and with a code, overwritten, deleted and encrypted. */
import { hash, randomBytes } from 'node:crypto';
import { DeleteObjectCommand, GetObjectCommand, ListObjectsV2Command, PutObjectCommand } from '@aws-sdk/client-s3';
import { expect } from 'vitest';
import type { Machine } from '../managed-etcd/managed-site.ts';
import { aimedKey } from './faults.ts';

export const buckets = ['copies', 'coded'] as const;
type BucketName = (typeof buckets)[number];
const largeBytes = 300_000;

export class Content {
  /** The hash of each object, by its key. */
  readonly #objects = { copies: new Map<string, string>(), coded: new Map<string, string>() };

  get urls(): string[] {
    return buckets.flatMap((bucket) => [...this.#objects[bucket].keys()].map((key) => `s3://${bucket}/${key}`));
  }

  /** Each round adds objects, and overwrites and deletes some of the previous round. */
  async write(machine: Machine, round: number): Promise<void> {
    const s3 = machine.s3();
    for (const Bucket of buckets) {
      for (const Key of [aimedKey, ...['tiny', 'large', 'encrypted', 'passing'].map((name) => `${name}-${round}`)]) {
        const Body = randomBytes(Key.startsWith('tiny') ? 100 : largeBytes);
        const ServerSideEncryption = Key.startsWith('encrypted') ? 'AES256' : undefined;
        await s3.send(new PutObjectCommand({ Bucket, Key, Body, ServerSideEncryption }));
        this.#objects[Bucket].set(Key, hash('sha256', Body));
      }
      await s3.send(new DeleteObjectCommand({ Bucket, Key: `passing-${round - 1}` }));
      this.#objects[Bucket].delete(`passing-${round - 1}`);
    }
  }

  /** Reads and lists `Bucket`, which must have the objects of `original`. */
  async expectIn(machine: Machine, original: BucketName, Bucket: string = original): Promise<void> {
    const s3 = patientClient(machine);
    for (const [Key, expected] of this.#objects[original]) {
      const { Body } = await s3.send(new GetObjectCommand({ Bucket, Key }));
      const bytes = (await Body?.transformToByteArray()) ?? '';
      expect(hash('sha256', bytes), `${Bucket}/${Key} at ${machine.name}`).toBe(expected);
    }
    const { Contents = [] } = await s3.send(new ListObjectsV2Command({ Bucket }));
    expect(Contents.map(({ Key }) => Key)).toEqual([...this.#objects[original].keys()].toSorted());
  }
}

export async function makeGarbage(machine: Machine): Promise<void> {
  const s3 = patientClient(machine);
  await s3.send(new PutObjectCommand({ Bucket: 'copies', Key: 'garbage', Body: randomBytes(largeBytes) }));
  await s3.send(new DeleteObjectCommand({ Bucket: 'copies', Key: 'garbage' }));
}

/** A store may answer 503 while it replaces a member of etcd. The SDK never repeats a wrong answer or a 404. */
function patientClient(machine: Machine) {
  return machine.s3({ maxAttempts: 10 });
}
