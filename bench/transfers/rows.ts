/** The rows of the table: how each sets up a store, and what it sends. */
import { randomUUID } from 'node:crypto';
import { setTimeout as wait } from 'node:timers/promises';
import { KiB, MiB } from '../../src/base/units.ts';
import type { HttpEndpoint } from '../load/endpoint.ts';
import type { LoadOptions } from '../run/preload.ts';
import { named, untilCompiled } from '../run/workload.ts';
import { type AwsCli, loadFiles, saveFiles, writeFiles } from './aws-cli.ts';
import { type Checkpoint, connections, load, save } from './client.ts';
import type { Crc } from './parts.ts';
import { send, upload } from './small-requests.ts';
import type { Setup, Store } from './stores.ts';

/** What a store has completed in one cell. Without `seconds`, the whole time of the cell counts. */
export type Done = {
  readonly amount: number;
  readonly parts?: number;
  readonly seconds?: number;
  readonly p99Ms?: number;
};

/** Only `run` is measured. */
export type Cell = { readonly before?: () => Promise<unknown>; readonly run: () => Promise<Done> };

/** A cell of large requests transfers `cellBytes`, and one of small requests lasts `cellMs`. */
type Options = LoadOptions & {
  readonly cellBytes: number;
  readonly cellMs: number;
  readonly partBytes: number;
  /** Without it, checkpoints are transferred with recorded requests. */
  readonly awsCli: AwsCli | undefined;
};

type Work = {
  /** What `amount` counts. For `latency` it is requests too, but other work uses most of the CPU time. */
  readonly kind: 'bytes' | 'requests' | 'latency' | 'seconds';
  prepare(store: Store, options: Options): Promise<Cell>;
};

export type Row = Setup & {
  readonly title: string;
  readonly work: Work;
  /** The speed per core that we want, as a multiple of MinIO's. */
  readonly goal?: number;
  /** MinIO has nothing comparable. */
  readonly withoutMinio?: boolean;
};

function newCheckpoint(bytes: number, partBytes: number): Checkpoint {
  return { name: randomUUID(), parts: Math.ceil(bytes / connections / partBytes), partBytes };
}

/** `renew` makes up a new checkpoint, which the other two then transfer. */
function clientOf({ endpoints, member }: Store, { cellBytes, partBytes, awsCli }: Options, crc?: Crc) {
  const sources = member ? [member] : endpoints;
  let checkpoint: Checkpoint;
  const counted = (amount: number): Done => ({ amount, parts: amount / partBytes });
  return {
    renew: async () => {
      checkpoint = newCheckpoint(cellBytes, partBytes);
      if (awsCli) await writeFiles({ ...awsCli, endpoints, checkpoint });
    },
    save: () =>
      (awsCli ? saveFiles({ ...awsCli, endpoints, checkpoint }) : save(endpoints, checkpoint, crc)).then(counted),
    load: () =>
      (awsCli ? loadFiles({ ...awsCli, endpoints: sources, checkpoint }) : load(sources, checkpoint)).then(counted),
  };
}

function uploads(crc: Crc): Work {
  return {
    kind: 'bytes',
    prepare: async (store, options) => {
      const client = clientOf(store, options, crc);
      return { before: client.renew, run: client.save };
    },
  };
}

function downloads({ losesDisks = false } = {}): Work {
  return {
    kind: 'bytes',
    prepare: async (store, options) => {
      const client = clientOf(store, options);
      await client.renew().then(client.save);
      if (losesDisks) await store.loseTwoDisks();
      // This read fills the caches, so that the warm-up runs the same code as the cells.
      await client.load();
      return { run: client.load };
    },
  };
}

const firstDownloads: Work = {
  kind: 'bytes',
  prepare: async (store, options) => {
    const client = clientOf(store, options);
    return { before: () => client.renew().then(client.save), run: client.load };
  },
};

const idling: Work = {
  kind: 'seconds',
  prepare: async ({ mainThreads }, { cellMs }) => {
    // Some jobs have their first round after a minute, and the compiler needs as long.
    if (mainThreads.length > 0) await wait(40 * cellMs);
    return { run: () => wait(5 * cellMs, { amount: (5 * cellMs) / 1000 }) };
  },
};

/** These requests have a Content-Length and no checksum, so the server computes its default checksum. */
const singlePuts: Work = {
  kind: 'bytes',
  prepare: async ({ endpoints }, options) => ({
    run: async () => {
      const workload = named({ what: 'PUT', kind: 'put', bytes: MiB, connections, objects: options.cellBytes / MiB });
      const { requests, seconds } = await send({ endpoints, workload }, options);
      return { amount: requests * MiB, seconds };
    },
  }),
};

function smallRequests(kind: 'get' | 'put'): Work {
  const workload = named({ what: kind, kind, bytes: 4 * KiB, connections, objects: 256 });
  return {
    kind: 'requests',
    prepare: async ({ endpoints, mainThreads }, options) => {
      if (kind === 'get') await upload(endpoints[0] as HttpEndpoint, workload, options);
      const compiling = untilCompiled(workload, options);
      if (compiling && mainThreads.length > 0)
        await send({ endpoints, workload: { ...workload, connections: compiling.connections }, ...compiling }, options);
      const run = async () => {
        const { requests, ...times } = await send({ endpoints, workload, milliseconds: options.cellMs }, options);
        return { amount: requests, ...times };
      };
      return { run };
    },
  };
}

function besideUploads(work: Work): Work {
  return {
    kind: 'latency',
    prepare: async (store, options) => {
      // These requests are slow, and a p99 needs many of them.
      const cell = await work.prepare(store, { ...options, cellMs: 2 * options.cellMs });
      const run = async () => {
        let isRunning = true;
        const keepSaving = async () => {
          while (isRunning) await save(store.endpoints, newCheckpoint(128 * MiB, options.partBytes));
        };
        const measured = cell.run().finally(() => {
          isRunning = false;
        });
        return (await Promise.all([measured, keepSaving()]))[0];
      };
      return { run };
    },
  };
}

const withMd5 = { work: uploads('crc32') };
const noMd5 = { ...withMd5, withoutMd5: true };
const encrypted = { layout: 'single', isEncrypted: true } as const;
const codedSite = { layout: 'site', erasure: '3+3' } as const;
const degraded = { layout: 'coded', work: downloads({ losesDisks: true }) } as const;

export const rows: Readonly<Record<string, Row>> = {
  up: { title: 'upload, one copy', layout: 'single', ...withMd5, goal: 1.5 },
  'up-no-md5': { title: 'upload, one copy, no MD5', layout: 'single', ...noMd5, goal: 2 },
  'up-cli': { title: 'upload, one copy, as the AWS CLI', layout: 'single', work: uploads('crc64nvme') },
  'up-coded': { title: 'upload, 4+2', layout: 'coded', ...withMd5, goal: 1.2 },
  'up-coded-no-md5': { title: 'upload, 4+2, no MD5', layout: 'coded', ...noMd5, goal: 1.5 },
  'up-site': { title: 'upload, three nodes', layout: 'site', ...withMd5, goal: 1.1 },
  'up-site-no-md5': { title: 'upload, three nodes, no MD5', layout: 'site', ...noMd5, goal: 1.3 },
  'up-site-coded': { title: 'upload, three nodes, 3+3', ...codedSite, ...withMd5, goal: 1 },
  'up-site-coded-no-md5': { title: 'upload, three nodes, 3+3, no MD5', ...codedSite, ...noMd5, goal: 1.2 },
  'up-encrypted': { title: 'upload, encrypted', ...encrypted, ...withMd5 },
  down: { title: 'download', layout: 'single', work: downloads(), goal: 1.2 },
  'down-degraded': { title: 'download, 4+2 without two disks', ...degraded, goal: 0.9 },
  'down-site': { title: 'download, three nodes', layout: 'site', work: downloads(), goal: 1.8 },
  'down-encrypted': { title: 'download, encrypted', ...encrypted, work: downloads() },
  'down-fleet': { title: 'download, member of a fleet', layout: 'fleet', work: downloads() },
  'down-fleet-first': {
    title: 'first download, member of a fleet',
    layout: 'fleet',
    work: firstDownloads,
    withoutMinio: true,
  },
  'put-1mib': { title: 'single PUT of 1 MiB', layout: 'single', work: singlePuts },
  put: { title: 'PUT 4 KiB', layout: 'single', work: smallRequests('put') },
  get: { title: 'GET 4 KiB', layout: 'single', work: smallRequests('get') },
  'put-busy': { title: 'PUT 4 KiB beside uploads', layout: 'single', work: besideUploads(smallRequests('put')) },
  'get-busy': { title: 'GET 4 KiB beside uploads', layout: 'single', work: besideUploads(smallRequests('get')) },
  idle: { title: 'one idle server', layout: 'single', work: idling },
  'idle-site': { title: 'three idle nodes', layout: 'site', work: idling },
};
