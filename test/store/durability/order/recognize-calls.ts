/** Recognizes writes to volumes, journals and clients in a trace, and the blocks and records in them. */
import type { TracedCall } from './strace-log.ts';

/** System calls that the trace must contain. */
export const tracedCalls: readonly string[] = [
  ...['openat', 'mkdir', 'rename', 'unlink', 'rmdir'],
  ...['pwrite64', 'pwritev', 'write', 'writev', 'fsync', 'fdatasync'],
];

export function isWrite({ name }: TracedCall): boolean {
  return ['pwrite64', 'pwritev', 'write', 'writev'].includes(name);
}

export function isSync({ name }: TracedCall): boolean {
  return name === 'fsync' || name === 'fdatasync';
}

export function isSegment(path: string): boolean {
  return path.includes('/segments/');
}

export function isJournal(path: string): boolean {
  return path.includes('/journal/log-');
}

export function isSocket(path: string): boolean {
  return path.startsWith('socket:') || path.startsWith('TCP:');
}

/** Returns the volume (`.../v1`) of a path below it. */
export function volumeOf(path: string): string {
  return path.replace(/\/(segments|journal)\/.*$/, '');
}

/** Position of a write: its last argument. */
export function positionOf({ args }: TracedCall): number {
  return Number(/(\d+)$/.exec(args)?.[1] ?? Number.NaN);
}

export function isOkResponse(call: TracedCall): boolean {
  return call.args.includes('"HTTP/1.1 200 ');
}
