/**
 * A client in the cluster's network that never retries. It takes its endpoint and key from the variables of AWS.
 *
 *   writer.ts write FILE    writes until its input ends, adds the acknowledged keys to the file, and prints a report
 *   writer.ts verify FILE   fails unless all those objects have the right content
 */
import { createHash, randomUUID } from 'node:crypto';
import { appendFileSync, readFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { S3Client, S3Refusal } from '../../../support/client.ts';

export type WriteReport = {
  acknowledged: number;
  /** The number of requests for each HTTP status or error code. */
  readonly failed: Record<string, number>;
  /** The longest time between two acknowledgments. */
  longestGapMs: number;
};

const bucket = 'runs';
const connections = 4;
const pauseMs = 800;
const [action, file = ''] = process.argv.slice(2);
const { AWS_ENDPOINT_URL = '', AWS_ACCESS_KEY_ID = '', AWS_SECRET_ACCESS_KEY = '' } = process.env;
const target = { endpoint: AWS_ENDPOINT_URL, accessKeyId: AWS_ACCESS_KEY_ID, secretAccessKey: AWS_SECRET_ACCESS_KEY };
const report: WriteReport = { acknowledged: 0, failed: {}, longestGapMs: 0 };
let acknowledgedAtMs = performance.now();

const contentOf = (key: string) => createHash('shake128', { outputLength: 100_000 }).update(key).digest();

async function writeOne(client: S3Client): Promise<void> {
  const key = randomUUID();
  try {
    await client.put(bucket, key, contentOf(key));
  } catch (error) {
    const reason = error instanceof S3Refusal ? error.status : ((error as NodeJS.ErrnoException).code ?? String(error));
    report.failed[reason] = (report.failed[reason] ?? 0) + 1;
    console.error(`${new Date().toISOString()} ${String(error)}`);
    return;
  }
  appendFileSync(file, `${key}\n`);
  report.acknowledged++;
  report.longestGapMs = Math.max(report.longestGapMs, Math.round(performance.now() - acknowledgedAtMs));
  acknowledgedAtMs = performance.now();
}

/** A connection is used for ten writes, so that each pod gets both old and new connections. */
async function write(): Promise<void> {
  while (!process.stdin.readableEnded) {
    using client = new S3Client({ ...target, timeoutMs: 10_000 });
    for (let count = 0; count < 10 && !process.stdin.readableEnded; count++) {
      await Promise.all([writeOne(client), setTimeout(pauseMs)]);
    }
  }
}

async function verify(keys: Iterable<string>): Promise<void> {
  using client = new S3Client(target);
  for (const key of keys) {
    const found = await client.get(bucket, key);
    if (!found?.body.equals(contentOf(key))) throw new Error(`the acknowledged object ${key} is missing or wrong`);
  }
}

if (action === 'write') {
  process.stdin.resume();
  await Promise.all(Array.from({ length: connections }, write));
  console.log(JSON.stringify(report));
} else {
  const keys = readFileSync(file, 'utf8').trim().split('\n').values();
  await Promise.all(Array.from({ length: connections }, () => verify(keys)));
}
