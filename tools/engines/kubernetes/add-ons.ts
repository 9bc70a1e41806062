/**
 * Does the work of CoreDNS and of a provisioner of local volumes, whose images tests cannot pull. start.sh runs it in
 * the folder of the cluster: add-ons.ts API-SERVER PID-OF-DNSMASQ
 */
import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { setTimeout } from 'node:timers/promises';

type Texts = Readonly<Record<string, string>>;
type Resource = {
  readonly metadata: Record<'name' | 'namespace' | 'uid', string> & Partial<Record<'labels' | 'annotations', Texts>>;
};
type Service = Resource & { readonly spec: { readonly clusterIP?: string } };
type Endpoint = { readonly addresses: string[]; readonly hostname?: string; readonly conditions: { ready?: boolean } };
type EndpointSlice = Resource & { readonly endpoints: readonly Endpoint[] | null };
type Claim = Resource & {
  readonly spec: { readonly volumeName?: string; readonly accessModes: string[]; resources: { requests: Texts } };
};

const [server, dnsmasq] = process.argv.slice(2);
const headers = { authorization: 'Bearer admin-token', 'content-type': 'application/json' };
const storageClassName = 'local';
/** The lines of the hosts file, by the id of the resource that they come from. */
const hosts = new Map<string, readonly string[]>();

async function create(path: string, resource: object): Promise<void> {
  const response = await fetch(`${server}${path}`, { method: 'POST', headers, body: JSON.stringify(resource) });
  const text = await response.text();
  if (!response.ok && response.status !== 409) throw new Error(text);
}

/** Each new watch begins with all resources that exist. */
async function watch<T extends Resource>(path: string, onChange: (resource: T) => unknown): Promise<never> {
  for (;;) {
    try {
      const { body } = await fetch(`${server}${path}?watch&resourceVersion=0&timeoutSeconds=240`, { headers });
      for await (const line of createInterface(Readable.from(body ?? [], { objectMode: false }))) {
        const { type, object } = JSON.parse(line) as { type: string; object: T };
        if (type === 'ERROR') throw new Error(line);
        if (type === 'DELETED') publish(object, []);
        else await onChange(object);
      }
    } catch (error) {
      console.error(error);
      await setTimeout(1000);
    }
  }
}

function publish({ metadata }: Resource, lines: readonly string[]): void {
  hosts.set(metadata.uid, lines);
  writeFileSync('hosts.new', `${[...hosts.values()].flat().join('\n')}\n`);
  renameSync('hosts.new', 'hosts');
  process.kill(Number(dnsmasq), 'SIGHUP');
}

function nameService(service: Service): void {
  const { name, namespace } = service.metadata;
  const { clusterIP = 'None' } = service.spec;
  if (clusterIP !== 'None') publish(service, [`${clusterIP} ${name}.${namespace}.svc.cluster.local`]);
}

function namePods(slice: EndpointSlice): void {
  const { labels = {}, namespace } = slice.metadata;
  if (!('service.kubernetes.io/headless' in labels)) return;
  const domain = `${labels['kubernetes.io/service-name']}.${namespace}.svc.cluster.local`;
  const lines = (slice.endpoints ?? [])
    .filter(({ conditions }) => conditions.ready)
    .map(({ addresses, hostname }) => `${addresses[0]} ${hostname ? `${hostname}.${domain}` : ''} ${domain}`);
  publish(slice, lines);
}

/** Makes a directory on the machine that the scheduler has chosen. It stays until the cluster is removed. */
async function provision({ metadata, spec }: Claim): Promise<void> {
  const machine = metadata.annotations?.['volume.kubernetes.io/selected-node'];
  if (machine === undefined || spec.volumeName !== undefined) return;
  const { name, namespace, uid } = metadata;
  const volume = `pvc-${uid}`;
  mkdirSync(`machines/${machine}/lib/disks/${volume}`, { recursive: true });
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: [machine] }];
  await create('/api/v1/persistentvolumes', {
    metadata: { name: volume },
    spec: {
      storageClassName,
      capacity: spec.resources.requests,
      accessModes: spec.accessModes,
      claimRef: { name, namespace, uid },
      local: { path: `/var/lib/disks/${volume}` },
      nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } },
    },
  });
}

await create('/apis/storage.k8s.io/v1/storageclasses', {
  metadata: { name: storageClassName, annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } },
  provisioner: 'example.com/local',
  volumeBindingMode: 'WaitForFirstConsumer',
});
await Promise.all([
  watch('/api/v1/services', nameService),
  watch('/apis/discovery.k8s.io/v1/endpointslices', namePods),
  watch('/api/v1/persistentvolumeclaims', provision),
]);
