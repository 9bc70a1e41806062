/** Measures how two ordinary teams share one saturated node. */

import { randomBytes, randomFillSync } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { KiB, MiB } from '../../src/base/units.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { startDev } from '../../test/support/dev-process.ts';
import { formatFixed, percentile } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { bucket, type HttpEndpoint } from '../load/endpoint.ts';
import { HttpConnection } from '../load/http-connection.ts';
import { signedHead } from '../load/signed-head.ts';

async function newTeam(folder: string, endpoint: string, name: string): Promise<HttpEndpoint> {
  const Statement = [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }];
  const policy = JSON.stringify({ Version: '2012-10-17', Statement });
  const { accessKeyId, secretAccessKey } = await connectAdmin(folder).createKey({ name, policy });
  const { hostname, port } = new URL(endpoint);
  return { host: hostname, port: Number(port), accessKeyId, secretAccessKey };
}

/** Without `putBytes`, the connections read one small object. */
type Load = { readonly team: HttpEndpoint; readonly connections: number; readonly putBytes?: number };

/** Runs the loads side by side. Requests that end after the others have stopped count only if they are refused. */
async function measure(loads: readonly Load[], seconds: number) {
  const bodies = loads.map(({ connections, putBytes }) =>
    Array.from({ length: connections }, () => (putBytes === undefined ? undefined : randomBytes(putBytes))),
  );
  const untilMs = performance.now() + 1000 * seconds;
  const run = async ({ team }: Load, at: number) => {
    const result = { tookMs: [] as number[], refused: 0 };
    const repeat = async (body: Buffer | undefined, number: number) => {
      const connect = () => HttpConnection.open(team.host, team.port);
      const request = body && { method: 'PUT', target: `/${bucket}/${at}-${number}`, bodyBytes: body.byteLength };
      const head = signedHead(team, request ?? { method: 'GET', target: `/${bucket}/small` });
      let connection = await connect();
      for (let sinceMs = performance.now(); sinceMs < untilMs; sinceMs = performance.now()) {
        if (body !== undefined) makeUnique(body);
        const { status } = await connection.ask(head, body);
        if (status === 503) {
          result.refused += 1;
          connection.close();
          connection = await connect();
        } else if (status !== 200) throw new Error(`a request got status ${status}`);
        else if (performance.now() < untilMs) result.tookMs.push(performance.now() - sinceMs);
      }
      connection.close();
    };
    await Promise.all((bodies[at] ?? []).map(repeat));
    return result;
  };
  return await Promise.all(loads.map(run));
}

/** The store would not write a block that it has already. */
function makeUnique(body: Buffer): void {
  for (let offset = 0; offset < body.byteLength; offset += 256 * KiB) randomFillSync(body, offset, 16);
}

async function put(team: HttpEndpoint, target: string, bodyBytes: number): Promise<void> {
  const connection = await HttpConnection.open(team.host, team.port);
  const head = signedHead(team, { method: 'PUT', target, bodyBytes });
  const { status } = await connection.ask(head, randomBytes(bodyBytes));
  connection.close();
  if (status !== 200) throw new Error(`PUT ${target} got status ${status}`);
}

function describe({ connections, putBytes }: Load): string {
  if (putBytes === undefined) return `${connections} x GET 4 KiB`;
  return `${connections} x PUT ${putBytes < MiB ? `${putBytes / KiB} KiB` : `${putBytes / MiB} MiB`}`;
}

/** Returns a table. `args` are options of the server. */
export async function measureShares(seconds: number, args: readonly string[]): Promise<string> {
  await using cleanUp = new AsyncDisposableStack();
  const folder = cleanUp.adopt(await mkdtemp(join(tmpdir(), 'copyset-teams-')), (path) =>
    rm(path, { recursive: true }),
  );
  const { ready } = cleanUp.use(await startDev(folder, ...args));
  const [team, other] = [await newTeam(folder, ready.endpoint, 'team'), await newTeam(folder, ready.endpoint, 'other')];
  await put(team, `/${bucket}`, 0);
  await put(team, `/${bucket}/small`, 4 * KiB);
  const reads = { team, connections: 1 };
  const flood = { team: other, connections: 64, putBytes: 4 * MiB };
  const cases: readonly (readonly Load[])[] = [
    [reads],
    [reads, flood],
    [{ team, connections: 4, putBytes: 4 * MiB }, flood],
    [{ team, connections: 1000, putBytes: 64 * KiB }],
  ];

  const rows: string[][] = [];
  for (const loads of cases) {
    const results = await measure(loads, seconds);
    const [own = [], others = []] = results.map(({ tookMs }) => tookMs);
    const isAlike = loads[0]?.putBytes !== undefined && loads[0].putBytes === loads[1]?.putBytes;
    rows.push([
      loads.map(describe).join(' beside '),
      results.map(({ tookMs }) => formatFixed(tookMs.length / seconds, 0)).join(' and '),
      isAlike ? `${formatFixed((100 * own.length) / (own.length + others.length), 0)} %` : '',
      ...[0.5, 0.99].map((share) => `${formatFixed(percentile(own, share), 1)} ms`),
      String(results.reduce((sum, { refused }) => sum + refused, 0)),
    ]);
  }
  return markdownTable(['connections', 'requests/s', "first team's share", 'its p50', 'its p99', 'refused'], rows);
}
