/**
 * The entry point of a data thread. It serves the S3 API and block connections, and does all work on their bytes. The
 * store runs in the main thread.
 */
import { parentPort, workerData } from 'node:worker_threads';
import type { HttpServer } from '../../api/s3/http/http-server.ts';
import { systemClock } from '../../base/clock.ts';
import { addBallast } from '../../base/memory/block-memory.ts';
import type { AuditLog } from '../../base/observe/audit.ts';
import { AuditGate } from '../../base/observe/audit-gate.ts';
import { reportThreadTime } from '../../base/teams/thread-time.ts';
import { serveBlockSockets } from '../../store/rpc/blocks/block-sockets.ts';
import {
  type StoreHttpServer,
  serializeRecord,
  startOnStore,
  type ThreadCommand,
  type ThreadData,
  type ThreadReport,
} from '../start-on-store.ts';
import { Outbox, type Port, receiveAll, serializeError } from './messages.ts';
import { connectStore } from './thread-store.ts';

const mainPort = parentPort as Port;
const reports = new Outbox<ThreadReport>(mainPort);
const timeReports = reportThreadTime((team, ms) => reports.add({ kind: 'time', team, ms }));
const gate = new AuditGate(systemClock);
const auditLog: AuditLog = {
  awaitCapacity: (queue, call) => gate.awaitCapacity(queue, call),
  change: (queue, entry) => reports.add({ kind: 'change', queue, entry }),
  note: (entry, team) => reports.add({ kind: 'note', entry, team }),
};

try {
  const server = await open(workerData as ThreadData);
  receiveAll<ThreadCommand>(mainPort, (command) => {
    if (command.kind === 'certificate') server.setCertificate?.(command.certificate);
    else if (command.kind === 'account') server.setAccount(command.account);
    else if (command.kind === 'auditGate') gate.set(command.queue, command.isFull);
    else void drain(server, command.deadlineMs);
  });
  reports.add({ kind: 'listening' });
} catch (error) {
  reports.add({ kind: 'failed', error: serializeError(error) });
}

function open({
  store: port,
  blocks,
  waiting,
  notReady,
  listen,
  limits,
  auditsWrites,
  ...settings
}: ThreadData): Promise<StoreHttpServer> {
  for (const each of [port, blocks]) each.on('message', addBallast);
  serveBlockSockets(blocks);
  const waitingHere = new Int32Array(waiting);
  return startOnStore(connectStore(port), settings, {
    log: (record) => reports.add({ kind: 'answered', record: serializeRecord(record) }),
    audit: { log: auditLog, includesWrites: auditsWrites },
    listen: { ...listen, isShared: true },
    waiting: () => Atomics.load(waitingHere, 0),
    isReady: notReady && (() => Atomics.load(new Int32Array(notReady), 0) === 0),
    limits,
  });
}

async function drain(server: HttpServer, deadlineMs: number): Promise<void> {
  await server.drain(deadlineMs);
  timeReports[Symbol.dispose]();
  reports.add({ kind: 'drained' });
}
