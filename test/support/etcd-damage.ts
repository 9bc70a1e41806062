/**
 * Damages the records of a real member of etcd. A running member maps its file, so it sees the damage at once. Only the
 * latest writes are served from memory until another write reaches the file, such as a node's heartbeat.
 */
import { randomUUID } from 'node:crypto';
import { closeSync, openSync, readFileSync, readSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';

/** etcd writes to its file every 100 ms. */
const waiting = { timeout: 30_000, interval: 150 };

/**
 * Flips the lowest bit of the byte at index `at` of `bytes`, wherever they occur in the member's file. `folder` is
 * etcd's `--data-dir`. It first waits until etcd has written the bytes to the file.
 */
export async function flipBitInEtcd(folder: string, bytes: Uint8Array | string, at = 0): Promise<void> {
  const flip = () => flipAll(fileIn(folder), Buffer.from(bytes), at);
  await expect.poll(flip, waiting).toBeGreaterThan(0);
  // etcd may have been copying the page at that moment.
  let quietRounds = 0;
  const countQuietRounds = () => {
    quietRounds = flip() === 0 ? quietRounds + 1 : 0;
    return quietRounds;
  };
  await expect.poll(countQuietRounds, waiting).toBe(2);
}

/** Makes a member read from its file again, with a write that belongs to no store. */
export async function dropEtcdCaches(folder: string, endpoint: string): Promise<void> {
  const value = randomUUID();
  const body = JSON.stringify({ key: btoa('unrelated'), value: btoa(value) });
  await fetch(`http://${endpoint}/v3/kv/put`, { method: 'POST', body });
  await expect.poll(() => readFileSync(fileIn(folder)).includes(value), waiting).toBe(true);
}

function fileIn(folder: string): string {
  return join(folder, 'member', 'snap', 'db');
}

function flipAll(path: string, bytes: Buffer, at: number): number {
  const content = readFileSync(path);
  const file = openSync(path, 'r+');
  const current = Buffer.alloc(bytes.length);
  let count = 0;
  for (let start = content.indexOf(bytes); start >= 0; start = content.indexOf(bytes, start + bytes.length)) {
    // A free page may have been reused since the file was read.
    readSync(file, current, 0, current.length, start);
    if (current.equals(bytes)) writeSync(file, Buffer.of(bytes.readUInt8(at) ^ 1), 0, 1, start + at);
    count++;
  }
  closeSync(file);
  return count;
}
