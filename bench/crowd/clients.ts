/** Clients that start at the same moment, and check every answer. */
import { deepStrictEqual, strictEqual } from 'node:assert';
import { randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { ListObjectsV2Command, type S3, type ServiceOutputTypes } from '@aws-sdk/client-s3';
import { keyAt } from '../catalog/keys.ts';
import { bucket as Bucket } from '../load/endpoint.ts';
import type { CrowdSite } from './site.ts';

export type Outcome = {
  readonly operation: string;
  readonly ms: number;
  readonly retries: number;
  readonly failure?: string;
};

type Client = { readonly site: CrowdSite; readonly s3: S3; readonly number: number };
type Answer = Partial<Pick<ServiceOutputTypes, '$metadata'>>;

/**
 * Lists a full page, and counts its keys before the SDK sees them. The SDK needs 60 ms to parse them, so clients that
 * share a process would hold each other back, and spare the nodes.
 */
export function listPage(s3: S3): Promise<Answer> {
  const command = new ListObjectsV2Command({ Bucket });
  command.middlewareStack.add(
    (next) => async (request) => {
      const result = await next(request);
      const response = result.response as { readonly statusCode: number; body: Readable };
      if (response.statusCode !== 200) return result;
      strictEqual((await text(response.body)).match(/<Key>/g)?.length, 1_000);
      response.body = Readable.from([Buffer.from('<ListBucketResult></ListBucketResult>')]);
      return result;
    },
    { step: 'deserialize', priority: 'low' },
  );
  return s3.send(command);
}

async function read({ site, s3, number }: Client): Promise<Answer> {
  const object = await s3.getObject({ Bucket, Key: keyAt(number % site.objects) });
  deepStrictEqual(await object.Body?.transformToByteArray(), new Uint8Array(site.content));
  return object;
}

function write({ site, s3, number }: Client): Promise<Answer> {
  return s3.putObject({ Bucket, Key: `written/${number}`, Body: randomBytes(site.content.byteLength) });
}

/** Each client lists, reads and writes once. */
export async function runCrowd(
  site: CrowdSite,
  count: number,
  onFinished?: (outcomes: Outcome[]) => void,
): Promise<Outcome[]> {
  const clients = Array.from({ length: count }, (_, number) => ({ site, number, s3: site.client(number) }));
  const run = async (client: Client) => {
    const outcomes = [
      await measure('list 1,000 keys', () => listPage(client.s3)),
      await measure('read', () => read(client)),
      await measure('write', () => write(client)),
    ];
    onFinished?.(outcomes);
    return outcomes;
  };
  return (await Promise.all(clients.map(run))).flat();
}

async function measure(operation: string, send: () => Promise<Answer>): Promise<Outcome> {
  const startedMs = performance.now();
  const outcome = ({ $metadata }: Answer) => ({
    operation,
    ms: performance.now() - startedMs,
    retries: ($metadata?.attempts ?? 1) - 1,
  });
  return send().then(outcome, (error: Answer & Error) => ({ ...outcome(error), failure: String(error) }));
}
