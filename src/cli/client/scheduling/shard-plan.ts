/**
 * The documents of `copyset shards`: the list of workers that it reads, and the plan that it prints and reads again.
 */
import * as v from 'valibot';
import type { BytesByName, ServingNode } from '../../../contracts/admin/locality-service.ts';
import { assignFiles, type File, type PreviousShard, type Worker } from './assign-files.ts';
import { nodesByMachine } from './data-set.ts';
import { validate } from './validate.ts';

export const maxWorkers = 100_000;

const weight = v.pipe(v.number(), v.minValue(1e-6), v.maxValue(1e12));
const workerSchema = v.strictObject({
  name: v.pipe(v.union([v.string(), v.number()]), v.transform(String), v.nonEmpty()),
  weight: v.optional(weight, 1),
  machine: v.optional(v.string()),
  zone: v.optional(v.string()),
});
const workersSchema = v.pipe(
  v.array(workerSchema),
  v.minLength(1),
  v.maxLength(maxWorkers),
  v.check((workers) => new Set(workers.map(({ name }) => name)).size === workers.length, 'names must be unique'),
);
const filesSchema = v.array(v.object({ key: v.string(), bytes: v.number() }));
const planSchema = v.object({ workers: v.array(v.object({ name: v.string(), weight, files: filesSchema })) });

export type GivenWorker = v.InferOutput<typeof workerSchema>;

export type PlannedShard = Worker & {
  /** The S3 API of the node on the worker's machine, or else of a node in its zone. Undefined if there is neither. */
  readonly endpoint?: string | undefined;
  readonly bytes: number;
  /** The bytes of the worker's files that its node holds, and that its zone holds. */
  readonly bytesOnNode: number;
  readonly bytesInZone: number;
  readonly files: PreviousShard['files'];
};

export type ShardPlan = {
  readonly files: number;
  readonly bytes: number;
  /** The bytes of the fullest worker, divided by its share. */
  readonly maxFill: number;
  /** The files that have another worker than in the previous plan. */
  readonly movedFiles: number;
  readonly workers: readonly PlannedShard[];
};

/** Throws `request.invalid` with the name of the wrong field. `source` names the document in that message. */
export function readWorkers(document: unknown, source: string): GivenWorker[] {
  return validate(workersSchema, document, `${source} is not a list of workers`);
}

export function readPlan(document: unknown, source: string): PreviousShard[] {
  return validate(planSchema, document, `${source} is not an output of \`copyset shards\``).workers;
}

export function planShards(
  { files, nodes }: { readonly files: readonly File[]; readonly nodes: readonly ServingNode[] },
  given: readonly GivenWorker[],
  previous: readonly PreviousShard[] = [],
): ShardPlan {
  const workers = placeWorkers(given, nodes);
  const assigned = assignFiles(files, workers, previous);
  const shards = workers.map((worker, at): PlannedShard => {
    const own = assigned[at] ?? [];
    return {
      ...worker,
      bytes: sum(own, ({ bytes }) => bytes),
      bytesOnNode: sum(own, (file) => bytesAt(file.nodes, worker.node)),
      bytesInZone: sum(own, (file) => bytesAt(file.zones, worker.zone)),
      files: own.map(({ key, bytes }) => ({ key, bytes })),
    };
  });
  const bytes = sum(shards, (shard) => shard.bytes);
  const bytesPerWeight = Math.max(1, bytes) / sum(workers, (worker) => worker.weight);
  const maxFill = shards.reduce((max, shard) => Math.max(max, shard.bytes / (shard.weight * bytesPerWeight)), 0);
  const shardByKey = new Map(previous.flatMap((shard) => shard.files.map(({ key }) => [key, shard.name])));
  const movedFiles = sum(shards, ({ name, files }) =>
    sum(files, ({ key }) => Number((shardByKey.get(key) ?? name) !== name)),
  );
  return { files: files.length, bytes, maxFill, movedFiles, workers: shards };
}

/** Finds each worker's node, zone and endpoint. Workers that have several nodes to choose from take them in turn. */
function placeWorkers(given: readonly GivenWorker[], nodes: readonly ServingNode[]) {
  const nodesOn = nodesByMachine(nodes);
  const byZone = Map.groupBy(nodes, ({ zone }) => zone);
  const counts = new Map<readonly ServingNode[], number>();
  const nextOf = (choices: readonly ServingNode[] = []) => {
    const count = counts.get(choices) ?? 0;
    counts.set(choices, count + 1);
    return choices[count % choices.length];
  };
  return given.map(({ name, weight, machine, zone: givenZone }) => {
    const node = machine === undefined ? undefined : nextOf(nodesOn(machine));
    const zone = givenZone ?? node?.zone;
    const server = node ?? (zone === undefined ? undefined : nextOf(byZone.get(zone)));
    return { name, weight, node: node?.name, zone, endpoint: server?.endpoint };
  });
}

function bytesAt(held: BytesByName, name: string | undefined): number {
  return name !== undefined && Object.hasOwn(held, name) ? (held[name] ?? 0) : 0;
}

function sum<T>(items: readonly T[], amountOf: (item: T) => number): number {
  return items.reduce((total, item) => total + amountOf(item), 0);
}
