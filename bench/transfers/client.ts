/**
 * Uploads and downloads large objects with the requests that we recorded from boto3 1.45 and the AWS CLI 2 over TLS.
 * They differ only in their checksum. The real clients would compete with the servers for the cores of a small machine.
 */
import { KiB } from '../../src/base/units.ts';
import { bucket, type HttpEndpoint } from '../load/endpoint.ts';
import { HttpConnection } from '../load/http-connection.ts';
import { type HeadToSign, signedHead } from '../load/signed-head.ts';
import { type Crc, checksumOf, contentOf, takeBytes } from './parts.ts';

export const connections = 8;

/** The HTTP chunks are not aligned with those of `aws-chunked` inside them, which have 1 MiB. */
const httpChunkBytes = 128 * KiB;

/** A folder with one object for each connection. `parts` is the number of parts in each object. */
export type Checkpoint = { readonly name: string; readonly parts: number; readonly partBytes: number };

type Transfer = {
  readonly endpoint: HttpEndpoint;
  readonly ask: HttpConnection['ask'];
  readonly path: string;
  readonly partBytes: number;
};

/** Resolves with the number of bytes when all uploads are completed. Rejects if any request fails. */
export function save(endpoints: readonly HttpEndpoint[], checkpoint: Checkpoint, crc: Crc = 'crc32'): Promise<number> {
  return forEachObject(endpoints, checkpoint, async (transfer) => {
    const headers = [['x-amz-checksum-algorithm', crc.toUpperCase()]] as const;
    const id = await post(transfer, { target: `${transfer.path}?uploads=`, headers }, '', 'UploadId');
    const target = `${transfer.path}?uploadId=${encodeURIComponent(id)}`;
    let list = '';
    for (let number = 1; number <= checkpoint.parts; number++) list += await putPart(transfer, target, number, crc);
    await post(transfer, { target }, `<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`, 'ETag');
  });
}

/** Resolves with the number of bytes. Rejects if one of them differs from what was saved. */
export function load(endpoints: readonly HttpEndpoint[], checkpoint: Checkpoint): Promise<number> {
  return forEachObject(endpoints, checkpoint, async (transfer) => {
    for (let number = 1; number <= checkpoint.parts; number++) await getRange(transfer, number);
  });
}

async function forEachObject(
  endpoints: readonly HttpEndpoint[],
  { name, parts, partBytes }: Checkpoint,
  work: (transfer: Transfer) => Promise<void>,
): Promise<number> {
  const transfers = Array.from({ length: connections }, async (_, at) => {
    const endpoint = endpoints[at % endpoints.length] as HttpEndpoint;
    const open = () => HttpConnection.open(endpoint.host, endpoint.port, endpoint.isTls);
    let connection = await open();
    const ask: Transfer['ask'] = async (...request) => {
      const answer = await connection.ask(...request);
      // MinIO closes the connection after a part.
      if (/\r\nconnection: *close/i.test(answer.head)) {
        connection.close();
        connection = await open();
      }
      return answer;
    };
    const path = `/${bucket}/${name}/shard-${at}`;
    await work({ endpoint, ask, path, partBytes }).finally(() => connection.close());
  });
  await Promise.all(transfers);
  return connections * parts * partBytes;
}

/** Returns the text of an element of the response. The status is not enough, because an error can follow a 200. */
async function post(
  { endpoint, ask }: Transfer,
  request: Omit<HeadToSign, 'method'>,
  body: string,
  element: string,
): Promise<string> {
  let text = '';
  const head = signedHead(endpoint, { ...request, method: 'POST', bodyBytes: body.length });
  const onBody = (bytes: Buffer) => {
    text += bytes.toString();
  };
  await ask(head, Buffer.from(body), { onBody });
  const found = new RegExp(`<${element}>(.+)</${element}>`).exec(text)?.[1];
  if (found === undefined || text.includes('<Error>')) throw new Error(`POST ${request.target} has failed: ${text}`);
  return found;
}

/** Returns the part's element for the request that completes the upload. */
async function putPart({ endpoint, ask, path, partBytes }: Transfer, upload: string, number: number, crc: Crc) {
  const part = { name: `${path} ${number}`, bytes: partBytes };
  const [algorithm, trailer] = [crc.toUpperCase(), `x-amz-checksum-${crc}`];
  const checksum = await checksumOf(part, crc);
  const request = signedHead(endpoint, {
    method: 'PUT',
    target: `${upload}&partNumber=${number}`,
    payloadHash: 'STREAMING-UNSIGNED-PAYLOAD-TRAILER',
    headers: [
      ['content-encoding', 'aws-chunked'],
      ['x-amz-decoded-content-length', String(partBytes)],
      ['x-amz-sdk-checksum-algorithm', algorithm],
      ['x-amz-trailer', trailer],
    ],
    unsignedHeaders: [
      ['expect', '100-continue'],
      ['transfer-encoding', 'chunked'],
    ],
  });
  const awsChunks = [...contentOf(part).flatMap(asChunk), Buffer.from(`0\r\n${trailer}:${checksum}\r\n\r\n`)];
  const { status, head } = await ask(request, undefined, { afterContinue: httpChunks(awsChunks) });
  const etag = /\r\netag: *(.+)/i.exec(head)?.[1];
  if (status !== 200 || etag === undefined) throw new Error(`part ${number} of ${path} was refused: ${head}`);
  const sum = `<Checksum${algorithm}>${checksum}</Checksum${algorithm}>`;
  return `<Part><ETag>${etag}</ETag><PartNumber>${number}</PartNumber>${sum}</Part>`;
}

function* httpChunks(body: Buffer[]): Generator<Buffer[]> {
  while (body.length > 0) yield asChunk(takeBytes(body, httpChunkBytes));
  yield asChunk([]);
}

/** HTTP and unsigned `aws-chunked` frame their chunks in the same way. */
function asChunk(buffers: readonly Buffer[]): Buffer[] {
  const bytes = buffers.reduce((sum, { byteLength }) => sum + byteLength, 0);
  return [Buffer.from(`${bytes.toString(16)}\r\n`), ...buffers, Buffer.from('\r\n')];
}

async function getRange({ endpoint, ask, path, partBytes }: Transfer, number: number): Promise<void> {
  const range = `bytes=${(number - 1) * partBytes}-${number * partBytes - 1}`;
  const headers = [
    ['range', range],
    ['x-amz-checksum-mode', 'ENABLED'],
  ] as const;
  const expected = contentOf({ name: `${path} ${number}`, bytes: partBytes }).flat();
  let isEqual = true;
  const onBody = (bytes: Buffer) => {
    let at = 0;
    for (const piece of takeBytes(expected, bytes.byteLength)) {
      isEqual &&= piece.compare(bytes, at, at + piece.byteLength) === 0;
      at += piece.byteLength;
    }
  };
  const request = signedHead(endpoint, { method: 'GET', target: path, headers });
  const { status, head, bodyBytes } = await ask(request, undefined, { onBody });
  if (status !== 206) throw new Error(`GET ${path} was refused: ${head}`);
  if (!isEqual || bodyBytes !== partBytes) throw new Error(`GET ${path} has returned wrong data for ${range}`);
}
