/** Uploads objects that neither compress nor resemble each other, and waits until the other site has them. */
import { setTimeout as wait } from 'node:timers/promises';
import { crc32 } from 'node:zlib';
import { type Ask, findText, type S3Answer, type S3Client, S3Refusal } from '../../test/support/client.ts';
import { bytesOf } from '../../test/support/load/content.ts';
import { until } from '../../test/support/until.ts';
import type { Pair } from './site-pair.ts';
import { partsOf } from './training.ts';

export type Batch = {
  readonly objects: number;
  /** The size of each object. */
  readonly bytes: number;
  readonly clients: number;
  /** Uploads in parts instead of single PUTs. The rate limits each client. */
  readonly parts?: { readonly hasCrc32: boolean; readonly bytesPerSecond?: number };
};

/** The keys are in the order in which their uploads ended. */
export type Uploaded = { readonly bucket: string; readonly keys: readonly string[]; readonly bytes: number };

let uploads = 0;

/** The clients use the nodes of the home in turn. */
export async function upload({ home }: Pick<Pair, 'home'>, bucket: string, batch: Batch): Promise<Uploaded> {
  const { objects, bytes, clients, parts } = batch;
  const keys: string[] = [];
  let begun = 0;
  const work = async () => {
    while (begun++ < objects) {
      const client = home.clients[++uploads % home.clients.length] as S3Client;
      const key = `object-${uploads}`;
      const [target, body] = [`/${bucket}/${key}`, contentOf(key, bytes)];
      await (parts ? putParts(client, target, body, parts) : send(client, { method: 'PUT', target, body }));
      keys.push(key);
    }
  };
  await Promise.all(Array.from({ length: clients }, work));
  return { bucket, keys, bytes };
}

/** Waits for the last objects only, so that the questions cost the replica almost nothing. */
export async function untilArrived({ replica }: Pair, { bucket, keys }: Uploaded): Promise<void> {
  for (const key of keys.slice(-32)) {
    const has = async () => (await replica.clients[0].ask({ method: 'HEAD', target: `/${bucket}/${key}` })).status;
    await until(`${key} to arrive`, async () => (await has()) === 200, { pollMs: 50 });
  }
}

/** Rejects unless the replica lists all objects, and has the right bytes of the last one. */
export async function checkArrived({ replica }: Pair, { bucket, keys, bytes }: Uploaded): Promise<void> {
  const listed = new Set((await replica.clients[0].list(bucket)).map(({ key }) => key));
  const missing = keys.find((key) => !listed.has(key));
  if (missing !== undefined) throw new Error(`the measurement ended before ${missing} had arrived`);
  const last = keys.at(-1) ?? '';
  const copy = await replica.clients[0].get(bucket, last);
  if (copy?.body.equals(contentOf(last, bytes)) !== true) throw new Error(`the replica has a wrong copy of ${last}`);
}

function contentOf(key: string, bytes: number): Buffer {
  return bytesOf({ seed: Number(key.split('-')[1]), bytes });
}

async function putParts(client: S3Client, path: string, content: Buffer, how: NonNullable<Batch['parts']>) {
  const { hasCrc32, bytesPerSecond = Infinity } = how;
  const ifCrc32 = (name: string, value: string) => (hasCrc32 ? [[`x-amz-checksum-${name}`, value] as const] : []);
  const creation = { method: 'POST', target: `${path}?uploads=`, headers: ifCrc32('algorithm', 'CRC32') };
  const id = `uploadId=${findText((await send(client, creation)).body.toString(), 'UploadId')}`;
  let [list, dueMs] = ['', performance.now()];
  for (const [at, body] of partsOf(content).entries()) {
    dueMs += (1000 * body.length) / bytesPerSecond;
    await wait(Math.max(0, dueMs - performance.now()));
    const crc = Buffer.from(crc32(body).toString(16).padStart(8, '0'), 'hex').toString('base64');
    const target = `${path}?partNumber=${at + 1}&${id}`;
    const { etag } = await send(client, { method: 'PUT', target, body, headers: ifCrc32('crc32', crc) });
    const checksum = hasCrc32 ? `<ChecksumCRC32>${crc}</ChecksumCRC32>` : '';
    list += `<Part><PartNumber>${at + 1}</PartNumber><ETag>${etag}</ETag>${checksum}</Part>`;
  }
  const body = Buffer.from(`<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`);
  await send(client, { method: 'POST', target: `${path}?${id}`, body });
}

/** Clients do not sign the bodies that they send over TLS. */
async function send(client: S3Client, ask: Ask): Promise<S3Answer> {
  const answer = await client.ask({ ...ask, payload: 'UNSIGNED-PAYLOAD' });
  if (answer.status !== 200 || answer.body.includes('<Error>')) throw new S3Refusal(ask, answer);
  return answer;
}
