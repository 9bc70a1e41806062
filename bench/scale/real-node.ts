/**
 * The program `copyset`, with the simulation's meter around its calls to PostgreSQL and to other nodes. It answers each
 * message of its parent with what it has counted since the last one. Metrics would not do: they lack the catalog's
 * reads, and a scrape makes calls of its own.
 */
import { totalBytes } from '../../src/base/bytes.ts';
import { PostgresKv } from '../../src/store/kv/postgres/postgres-kv.ts';
import { SocketConnection } from '../../src/store/rpc/connect.ts';
import { Meter, type Row } from '../../test/simulation/nodes/meter.ts';
import { countedKv, type KvCalls } from '../../test/simulation/nodes/site/catalog.ts';

export type Reading = { readonly rows: readonly Row[]; readonly cpuMs: number };

const meter = new Meter();
const caller = String(process.pid);

for (const method of ['get', 'range', 'commit', 'changes', 'trim', 'status', 'verify', 'confirmReads'] as const) {
  const original = PostgresKv.prototype[method];
  function counted(this: PostgresKv, ...request: unknown[]): unknown {
    const uncounted = { [method]: original.bind(this) } as unknown as KvCalls;
    return Reflect.apply(countedKv(uncounted, meter, caller)[method], undefined, request);
  }
  Object.assign(PostgresKv.prototype, { [method]: counted });
}

const call = Reflect.get(SocketConnection.prototype, 'call');
SocketConnection.prototype.call = async function (this: SocketConnection, operation, request, options) {
  const count = meter.count(caller, 'node', operation);
  count.bytes += totalBytes(request);
  const response = await call.call(this, operation, request, options);
  count.bytes += response.byteLength;
  return response;
};

let cpu = process.cpuUsage();
process.on('message', () => {
  const { user, system } = process.cpuUsage(cpu);
  cpu = process.cpuUsage();
  process.send?.({ rows: meter.take(), cpuMs: (user + system) / 1000 } satisfies Reading);
});
process.on('disconnect', () => process.exit(1));
process.channel?.unref();

await import('../../src/cli/main.ts');
