/** What the tests of `catalog replace-etcd` share. Each object has its key as its content. */
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { expect } from 'vitest';
import { contentOf } from '../../support/save-objects.ts';
import type { Machine, ManagedSite } from './managed-site.ts';

export const patience = { timeout: 90_000, interval: 200 };
export const siteOptions = { disks: 1, serve: ['--catalog-copy-period', '1s'] };

/** Starts a site with a bucket, and waits until it has all its voters. */
export async function startNodes(site: ManagedSite, first: string, ...others: string[]): Promise<void> {
  const machine = await site.init(first);
  await Promise.all(others.map((name) => site.join(name)));
  await site.untilVoters([5, 3, 2].find((voters) => others.length + 1 >= voters) ?? 1);
  const create = () => machine.s3().send(new CreateBucketCommand({ Bucket: 'data' }));
  // An attempt that has failed may still have created the bucket.
  await expect
    .poll(() => create().then(() => 'created', String), patience)
    .toMatch(/^(created|BucketAlreadyOwnedByYou)/);
}

export async function put(machine: Machine, key: string): Promise<void> {
  const send = () => machine.s3().send(new PutObjectCommand({ Bucket: 'data', Key: key, Body: contentOf(key) }));
  await expect.poll(send, patience).toBeDefined();
}

export async function expectObject(machine: Machine, key: string): Promise<void> {
  const read = async () => {
    const answer = await machine.s3().send(new GetObjectCommand({ Bucket: 'data', Key: key }));
    return (await answer.Body?.transformToString()) === contentOf(key);
  };
  await expect.poll(read, patience).toBe(true);
}

/** Waits until `count` disks have a copy of the catalog with everything that was written before this call. */
export async function untilCopied(machine: Machine, count: number): Promise<void> {
  // A copy is made when the catalog has a new mark, which can follow a write by a second.
  const markedMs = Date.now() + 1_000;
  const countCurrent = async () => {
    const askedMs = Date.now();
    const { catalogCopies = [] } = await machine.status();
    return catalogCopies.filter(({ exists, ageMs }) => exists && askedMs - ageMs > markedMs).length;
  };
  await expect.poll(countCurrent, patience).toBe(count);
}

export async function untilStatusFails(machine: Machine, text: string): Promise<void> {
  await expect.poll(async () => (await machine.run('status')).err, patience).toContain(text);
}

export async function expectFenced(machine: Machine): Promise<void> {
  await untilStatusFails(machine, 'was recovered without this node');
  const refused = { cause: { code: 'ECONNREFUSED' } };
  await expect(fetch(machine.endpoint)).rejects.toMatchObject(refused);
  const { client } = (await machine.file()).self;
  await expect.poll(() => fetch(`http://${client}`).catch((error: unknown) => error), patience).toMatchObject(refused);
}
