/**
 * A scheduler extender for Kubernetes, which prefers the machines that hold a pod's data set. It only scores machines
 * and never filters them, so it cannot keep a pod from running. The messages are `ExtenderArgs` and `HostPriorityList`
 * of https://github.com/kubernetes/kube-scheduler/blob/master/extender/v1/types.go.
 */
import { getRequestListener } from '@hono/node-server';
import { Hono } from 'hono';
import { bodyLimit } from 'hono/body-limit';
import { HTTPException } from 'hono/http-exception';
import * as v from 'valibot';
import { isCopysetError } from '../../../base/errors.ts';
import { listen, stopListening, urlOf } from '../../../base/net/http-listener.ts';
import { parseJsonWithin } from '../../../base/text/json.ts';
import { KiB } from '../../../base/units.ts';
import { type DataLocation, type DataSet, nodesByMachine } from './data-set.ts';
import { type CacheDependencies, LocationCache } from './location-cache.ts';
import { validate } from './validate.ts';

const dataSetAnnotation = 'copyset.io/dataset';
const maxScore = 10;
/** Kubernetes supports 5,000 machines, and the description of one has about 10 KiB. */
const maxBodyBytes = 5_000 * 13 * KiB;
const bodyLimits = { maxDepth: 64, maxValues: 5_000 * 1000 };
/** A scheduler uses one connection at a time. */
const maxConnections = 8;

const texts = v.nullish(v.record(v.string(), v.string()));
const machineSchema = v.object({ metadata: v.object({ name: v.string(), labels: texts }) });
const argsSchema = v.object({
  Pod: v.object({ metadata: v.object({ name: v.optional(v.string()), annotations: texts }) }),
  /** The scheduler sends `NodeNames` instead of `Nodes` if the extender is configured as `nodeCacheCapable`. */
  Nodes: v.nullish(v.object({ items: v.nullable(v.array(machineSchema)) })),
  NodeNames: v.nullish(v.array(v.string())),
});

export type Machine = { readonly name: string; readonly zone?: string | undefined };

/**
 * Scores each machine from 0 to 10. A byte on the machine counts fully, and a byte elsewhere in its zone counts half. A
 * machine without a zone label is in the zone of the node that runs on it. The bytes that are pinned on a member of
 * a fleet are on its machine.
 */
export function scoreMachines(location: DataLocation | undefined, machines: readonly Machine[]) {
  const nodesOn = nodesByMachine(location?.nodes ?? []);
  const inZones = new Map<string | undefined, number>(location?.zones.map(({ name, bytes }) => [name, bytes]));
  const warmed = new Map(location?.machines?.map(({ name, bytes }) => [name, bytes]));
  return machines.map(({ name, zone }) => {
    const nodes = nodesOn(name);
    const onMachine = Math.max(warmed.get(name) ?? 0, ...nodes.map(({ bytes }) => bytes));
    const inZone = Math.max(onMachine, inZones.get(zone ?? nodes[0]?.zone) ?? 0);
    return { Host: name, Score: Math.round((maxScore * (onMachine + inZone)) / 2 / (location?.bytes || 1)) };
  });
}

export type ExtenderOptions = Omit<CacheDependencies, 'signal'> & {
  readonly listen: { readonly host: string; readonly port: number };
  /** The label of Kubernetes nodes that names their zone. */
  readonly zoneLabel: string;
};

export type Extender = AsyncDisposable & { readonly url: string };

export async function startExtender({ listen: address, zoneLabel, ...deps }: ExtenderOptions): Promise<Extender> {
  const stopping = new AbortController();
  const cache = new LocationCache({ ...deps, signal: stopping.signal });
  const app = new Hono();
  app.post('/prioritize', bodyLimit({ maxSize: maxBodyBytes }), async (context) => {
    const body = parseJsonWithin(await context.req.text(), bodyLimits);
    const { Pod, Nodes, NodeNames } = validate(argsSchema, body, 'the body is not ExtenderArgs');
    const machines =
      Nodes?.items?.map(({ metadata: { name, labels } }) => ({ name, zone: labels?.[zoneLabel] })) ??
      NodeNames?.map((name) => ({ name }));
    const annotation = Pod.metadata.annotations?.[dataSetAnnotation];
    const dataSet = annotation === undefined ? undefined : parseDataSet(annotation);
    if (annotation !== undefined && dataSet === undefined)
      deps.log.warn(`The annotation ${dataSetAnnotation} must be s3://BUCKET/PREFIX.`, { pod: Pod.metadata.name });
    return context.json(scoreMachines(dataSet && (await cache.find(dataSet)), machines ?? []));
  });
  app.onError((error, context) => {
    deps.log.warn('A request of the scheduler failed.', { error });
    if (error instanceof HTTPException) return error.getResponse();
    return context.text(error.message, error instanceof SyntaxError || isCopysetError(error) ? 400 : 500);
  });
  const server = await listen(getRequestListener(app.fetch, { overrideGlobalObjects: false }), address);
  server.maxConnections = maxConnections;
  return {
    url: urlOf(server),
    [Symbol.asyncDispose]: async () => {
      stopping.abort();
      await stopListening(server);
    },
  };
}

function parseDataSet(annotation: string): DataSet | undefined {
  const [, bucket, key = ''] = /^(?:s3:\/\/)?([\w.-]{3,255})(?:\/(.{0,1024}))?$/.exec(annotation.trim()) ?? [];
  return bucket === undefined ? undefined : { bucket, key };
}
