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
  const useful = await usefulSockets(server);
  const others = targets.length - files.length;
  return [
    ...files.filter((file) => file.endsWith('(deleted)') || isOpenTooOften(file)),
    ...targets.filter((target) => target.startsWith('socket:') && !useful.has(target)),
    ...(others > maxOtherDescriptors ? [`${others} descriptors besides those of blocks`] : []),
  ];
}

/** Returns the Unix sockets, the listeners, and the established connections other than those of S3 clients. */
async function usefulSockets({ pid, endpoint }: Server): Promise<Set<string>> {
  const rowsOf = async (table: string) => {
    const text = await readFile(`/proc/${pid}/net/${table}`, 'utf8').catch(() => '');
    return text.split('\n').map((line) => line.trim().split(/\s+/));
  };
  const [established, listening] = ['01', '0A'];
  const isS3 = (address = '') => Number.parseInt(address.slice(-4), 16) === Number(new URL(endpoint).port);
  const tcp = [...(await rowsOf('tcp')), ...(await rowsOf('tcp6'))].filter(
    ([, local, , state]) => state === listening || (state === established && !isS3(local)),
  );
  const inodes = [...tcp.map((row) => row[9]), ...(await rowsOf('unix')).map((row) => row[6])];
  return new Set(inodes.map((inode) => `socket:[${inode}]`));
}
