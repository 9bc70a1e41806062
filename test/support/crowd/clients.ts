/** Clients that start at the same moment, and check every answer. */
import { deepStrictEqual, strictEqual } from 'node:assert';
import { randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { ListObjectsV2Command, type S3 } from '@aws-sdk/client-s3';
import { keyAt } from '../fill-catalog.ts';
import { bucket as Bucket, type CrowdSite } from './site.ts';

type Client = { readonly site: CrowdSite; readonly s3: S3; readonly number: number };

/**
 * Lists a full page, and counts its keys before the SDK sees them. The SDK needs 60 ms to parse them, so clients that
 * share a process would hold each other back, and spare the nodes.
 */
export function listPage(s3: S3): Promise<unknown> {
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

async function read({ site, s3, number }: Client): Promise<void> {
  const object = await s3.getObject({ Bucket, Key: keyAt(number % site.objects) });
  deepStrictEqual(await object.Body?.transformToByteArray(), new Uint8Array(site.content));
}

function write({ site, s3, number }: Client): Promise<unknown> {
  return s3.putObject({ Bucket, Key: `written/${number}`, Body: randomBytes(site.content.byteLength) });
}

/** Each client lists, reads and writes once. Returns the errors. */
export async function runCrowd(site: CrowdSite, count: number): Promise<string[]> {
  const failures: string[] = [];
  const note = (error: unknown) => failures.push(String(error));
  const run = async (client: Client) => {
    await listPage(client.s3).catch(note);
    await read(client).catch(note);
    await write(client).catch(note);
  };
  await Promise.all(Array.from({ length: count }, (_, number) => ({ site, number, s3: site.client(number) })).map(run));
  return failures;
}
