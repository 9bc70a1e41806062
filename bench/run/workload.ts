/** The description of a workload. All contenders get the same one. */
import { KiB, MiB } from '../../src/base/units.ts';

export type Workload = {
  readonly name: string;
  readonly kind:
    | 'get'
    /** Reads each object once, from the disk. */
    | 'get-cold'
    /** Reads objects that were written just before, without reading them once first. */
    | 'get-new'
    | 'put'
    | 'put-signed-chunks'
    | 'list'
    | 'mixed';
  /** The size of one object. */
  readonly bytes: number;
  readonly connections: number;
  /** The number of different keys that the requests use; for `list`, the number of listed keys. */
  readonly objects: number;
};

/** A workload and the names of its contenders. */
export type Asked = { readonly workload: Workload; readonly of: readonly string[] };

/** Keys per page of a listing. */
export const pageKeys = 1000;
export const chunkBytes = 64 * KiB;

/** The composition of a hundred mixed requests. */
export const mix = { gets: 45, heads: 30, puts: 15, deletes: 10 } as const;

type Shape = Omit<Workload, 'name'> & { readonly what: string };

/** Adds the number of connections to the name: `GET 1 MiB c64`. */
export function named({ what, ...rest }: Shape): Workload {
  return { name: `${what} c${rest.connections}`, ...rest };
}

/**
 * The additional warm-up of Copyset, whose JIT compiler needs about 15,000 small requests on each node. Until then it
 * is up to four times slower. The other stores are compiled ahead of time. Large objects need no such warm-up, and
 * quick runs skip it.
 */
export function untilCompiled({ kind, bytes }: Workload, { cellMs, nodes = 1 }: { cellMs: number; nodes?: number }) {
  if (cellMs < 1000 || bytes > MiB || !['get', 'put', 'list'].includes(kind)) return undefined;
  const requests = bytes < MiB && kind !== 'list' ? 15_000 : 1_000;
  return { limit: nodes * requests, connections: 24, milliseconds: 14 * cellMs };
}

/** Workloads of one shape run the same code, however many connections they have. */
export function shapeOf({ kind, bytes }: Workload): string {
  return `${kind} ${bytes}`;
}

export const tlsPrefix = 'TLS: ';

/** Renames a workload for servers with TLS, so that they are compared only with each other. */
export function overTls(workload: Workload): Workload {
  return { ...workload, name: tlsPrefix + workload.name };
}
