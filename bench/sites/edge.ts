/** Reads one object at an edge: cold over the link, and then warm, next to the same read at the upstream. */
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { MiB } from '../../src/base/units.ts';
import type { NewEdge } from '../../src/contracts/admin/edge-service.ts';
import { amzDate } from '../../src/contracts/s3/sigv4/canonical.ts';
import { S3Client, type S3Target } from '../../test/support/client.ts';
import { CopysetProgram, copyset, startDev, whenReady } from '../../test/support/dev-process.ts';
import { bytesOf } from '../../test/support/load/content.ts';
import { sha256Hex, sign } from '../../test/support/s3-signer.ts';
import { median } from '../../test/support/statistics.ts';
import { bucket } from '../load/endpoint.ts';
import { oneCopy, type Place } from './replicators.ts';

/** The rates are in bytes per second. */
export type EdgeReads = Readonly<Record<'bytes' | 'cold' | 'warm' | 'local', number>>;

const partBytes = 8 * MiB;
const warmRounds = 9;

export async function measureEdge({ link, folder, cleanUp }: Place, parts: number): Promise<EdgeReads> {
  const home = join(folder, 'home');
  const upstream = cleanUp.use(await startDev(home, ...oneCopy)).ready;
  using client = new S3Client(upstream);
  await client.createBucket(bucket);
  const bodies = Array.from({ length: parts }, (_, part) => bytesOf({ seed: part + 1, bytes: partBytes }));
  await client.putParts(bucket, 'model', bodies);
  const grant = JSON.parse((await copyset('edge', 'add', 'far', '--buckets', bucket, '--dir', home)).out) as NewEdge;
  const program = new CopysetProgram([
    ...['edge', 'serve', '--dir', join(folder, 'edge'), '--budget', '10GiB', '--token', grant.token],
    ...['--upstream', await link.expose('near', Number(grant.addresses[0]?.split(':').at(-1)))],
    ...['--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0'],
  ]);
  const edge = { ...grant, endpoint: cleanUp.use(await whenReady(program)).ready.endpoint };
  const bytes = parts * partBytes;
  const cold = await rateOf(edge, bytes);
  const rates = { warm: [] as number[], local: [] as number[] };
  for (let round = 0; round < warmRounds; round++) {
    rates.local.push(await rateOf(upstream, bytes));
    rates.warm.push(await rateOf(edge, bytes));
  }
  return { bytes, cold, warm: median(rates.warm), local: median(rates.local) };
}

/** The body is only counted, so that the client limits the rate as little as possible. */
async function rateOf(target: S3Target, bytes: number): Promise<number> {
  const url = new URL(`/${bucket}/model`, target.endpoint);
  const request = {
    method: 'GET',
    target: url.pathname,
    headers: [['host', url.host]] as const,
    payload: sha256Hex(''),
  };
  const headers = Object.fromEntries(sign(target, { ...request, amzDate: amzDate(Date.now()) }).headers);
  const startedMs = performance.now();
  const [response] = (await once(get(url, { headers, agent: false }), 'response')) as [IncomingMessage];
  let received = 0;
  response.on('data', (chunk: Buffer) => {
    received += chunk.byteLength;
  });
  await once(response, 'end');
  if (received !== bytes) throw new Error(`${url.href} answered ${response.statusCode} with ${received} bytes`);
  return (bytes * 1000) / (performance.now() - startedMs);
}
