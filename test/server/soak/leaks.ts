/** Finds the memory and the descriptors that an idle server has not returned. It needs Linux. */
import { readdir, readFile, readlink } from 'node:fs/promises';
import type { Server } from './deployment.ts';

const zeroWhenIdle = [
  'copyset_memory_used_bytes',
  'copyset_memory_waiting_requests',
  'copyset_block_memory_bytes{state="used"}',
  'copyset_block_memory_forgotten_bytes',
];

/** A file can be open for reads, for writes and for direct writes. */
const maxOpensOfFile = 3;
/** Each thread has a few pipes and queues of events, and each peer a pool of connections. */
const maxOtherDescriptors = 200;

export async function leaksOf(server: Server): Promise<string[]> {
  const lines = (await (await fetch(new URL('/metrics', server.metrics))).text()).split('\n');
  const memory = zeroWhenIdle
    .map((name) => lines.find((line) => line.startsWith(`${name} `)) ?? `${name} is missing`)
    .filter((line) => !line.endsWith(' 0'));
  return [...memory, ...(await leakedDescriptors(server))].map((leak) => `${server.name}: ${leak}`);
}

export async function peakResidentBytes({ pid }: Pick<Server, 'pid'>): Promise<number> {
  return 1024 * Number(/^VmHWM:\s+(\d+)/m.exec(await readFile(`/proc/${pid}/status`, 'utf8'))?.[1]);
}

async function leakedDescriptors(server: Server): Promise<string[]> {
  const folder = `/proc/${server.pid}/fd`;
  const targets = await Promise.all((await readdir(folder)).map((fd) => readlink(`${folder}/${fd}`).catch(() => '')));
  const files = targets.filter((target) => /\/(segments|blocks)\//.test(target));
  const isOpenTooOften = (file: string) => files.filter((each) => each === file).length > maxOpensOfFile;
  const sockets = targets.filter((target) => target.startsWith('socket:'));
  const others = targets.length - files.length;
  return [
    ...files.filter((file) => file.endsWith('(deleted)') || isOpenTooOften(file)),
    ...(await uselessSockets(server, sockets)),
    ...(others > maxOtherDescriptors ? [`${others} descriptors besides those of blocks`] : []),
  ];
}

/** Describes the sockets other than Unix sockets, listeners, and established connections that are not for S3. */
async function uselessSockets({ pid, endpoint }: Server, sockets: readonly string[]): Promise<string[]> {
  const rowsOf = async (table: string) => {
    const text = await readFile(`/proc/${pid}/net/${table}`, 'utf8').catch(() => '');
    return text.split('\n').map((line) => line.trim().split(/\s+/));
  };
  const [established, listening] = ['01', '0A'];
  const isS3 = (address = '') => Number.parseInt(address.slice(-4), 16) === Number(new URL(endpoint).port);
  const tcp = new Map([...(await rowsOf('tcp')), ...(await rowsOf('tcp6'))].map((row) => [`socket:[${row[9]}]`, row]));
  const unix = new Set((await rowsOf('unix')).map((row) => `socket:[${row[6]}]`));
  return sockets.flatMap((socket) => {
    const [, local, remote, state, queues] = tcp.get(socket) ?? [];
    if (unix.has(socket) || state === listening || (state === established && !isS3(local))) return [];
    if (state === undefined) return `${socket}, whose connection is closed`;
    return `${socket} from ${local} to ${remote}, in TCP state ${state} with the queues ${queues}`;
  });
}
