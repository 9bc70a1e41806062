/** Helpers for the tests of `locate`, `shards` and the scheduler extender. */
import { readFile } from 'node:fs/promises';
import { type AdminClient, connectAdmin } from '../../../src/clients/admin/client.ts';
import { untilSettled } from '../../store/cluster/operated-site.ts';
import type { ServedNode, ServedSite } from '../../store/cluster/served-site.ts';

/** Starts one node with one volume for each entry, which has its name and its flags. */
export async function startNodes(site: ServedSite, flags: Readonly<Record<string, readonly string[]>>) {
  const start = ([name, more]: [string, readonly string[]]) => site.start(name, { args: ['--volumes', '1', ...more] });
  const nodes = (await Promise.all(Object.entries(flags).map(start))) as [ServedNode, ...ServedNode[]];
  await untilSettled(nodes[0], { volumes: nodes.map(() => ({ state: 'active' })) });
  return nodes;
}

/** Asks the disks which of them have the object's data, and adds up the bytes for each name of a failure domain. */
export async function bytesOnDisks(
  admin: AdminClient,
  bucket: string,
  keys: readonly string[],
  level: 'zone' | 'node',
) {
  const held: Record<string, number> = {};
  for (const key of keys) {
    for await (const { holds, bytes, copies } of admin.objectLocations({ bucket, key })) {
      const present = copies.filter(({ state }) => state === 'present' && holds === 'data');
      const names = new Set(present.map(({ domain }) => domain.split('/')[level === 'zone' ? 1 : 3] ?? ''));
      for (const name of names) held[name] = (held[name] ?? 0) + bytes;
    }
  }
  return held;
}

/** Returns the variables with which a command reaches the admin API of the node, with the key of the documentation. */
export async function remoteWithNarrowKey(node: ServedNode): Promise<Record<string, string>> {
  const page = await readFile(new URL('../../../docs/operating/scheduling.md', import.meta.url), 'utf8');
  const [policy = ''] = /^\{\n {2}"Version".*?^\}$/ms.exec(page) ?? [];
  const key = await connectAdmin(node.directory).createKey({ name: 'scheduler', policy });
  return {
    COPYSET_ADMIN_URL: (JSON.parse(node.program.out) as { readonly admin: string }).admin,
    AWS_ACCESS_KEY_ID: key.accessKeyId,
    AWS_SECRET_ACCESS_KEY: key.secretAccessKey,
  };
}
