/** Lists the files of a data set through the admin API, and adds up where they are. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type {
  BytesByName,
  LocalityService,
  LocatedPage,
  ServingNode,
} from '../../../contracts/admin/locality-service.ts';

/** `key` names a directory, one object, or the beginning of keys. If it is empty, it names the whole bucket. */
export type DataSet = { readonly bucket: string; readonly key: string };

export type DataLocation = {
  readonly files: number;
  readonly bytes: number;
  readonly nodes: readonly (ServingNode & { readonly bytes: number })[];
  readonly zones: readonly Holder[];
  readonly sites: readonly Holder[];
  /** The members of fleets on which files are pinned. The field is missing if there are none. */
  readonly machines?: readonly Holder[];
};

export type Holder = { readonly name: string; readonly bytes: number };

export type PageOptions = CallOptions & {
  /** The listing ends early after this many calls of the admin API. */
  readonly maxPages?: number;
};

/**
 * Yields the files page by page. The key is tried as a directory, then as an object, and then as the beginning of keys,
 * so that `train` includes neither `train-old/` nor `train2` by accident. The empty objects that mark directories are
 * not files. Throws `not_found` if there are no files.
 */
export async function* pagesOf(
  admin: LocalityService,
  { bucket, key }: DataSet,
  { maxPages = Number.POSITIVE_INFINITY, signal }: PageOptions = {},
): AsyncGenerator<LocatedPage> {
  let [pages, hasFiles] = [0, false];
  for (const prefix of key === '' || key.endsWith('/') ? [key] : [`${key}/`, key]) {
    let after: string | undefined;
    do {
      if (pages++ === maxPages) return;
      const page = await admin.locateObjects({ bucket, prefix, after }, { signal });
      const objects = page.objects.filter((object) => object.bytes > 0 || !object.key.endsWith('/'));
      if (objects[0]?.key === key && !key.endsWith('/')) return yield { ...page, objects: [objects[0]] };
      hasFiles ||= objects.length > 0;
      yield { ...page, objects };
      after = page.next;
    } while (after !== undefined);
    if (hasFiles) return;
  }
  throw new CopysetError('not_found', `there are no objects whose names begin with s3://${bucket}/${key}`);
}

/** `onProgress` gets the number of files after each page. */
export async function locateDataSet(
  admin: LocalityService,
  dataSet: DataSet,
  options: PageOptions & { readonly onProgress?: (files: number) => void } = {},
): Promise<DataLocation> {
  const [onNodes, inZones, inSites, onMachines] = [new Tally(), new Tally(), new Tally(), new Tally()];
  let [files, bytes] = [0, 0];
  let last: Pick<LocatedPage, 'nodes' | 'sites'> = { nodes: [], sites: [] };
  for await (const page of pagesOf(admin, dataSet, options)) {
    for (const object of page.objects) {
      onNodes.add(object.nodes);
      inZones.add(object.zones);
      inSites.add(Object.fromEntries(object.sites.map((site) => [site, object.bytes])));
      bytes += object.bytes;
    }
    countWarmed(page, onMachines);
    files += page.objects.length;
    last = page;
    options.onProgress?.(files);
  }
  const zones = [...new Set(last.nodes.flatMap(({ zone }) => zone ?? []))].toSorted();
  const machines = onMachines.holders();
  return {
    files,
    bytes,
    nodes: last.nodes.map((node) => ({ ...node, ...onNodes.holder(node.name) })),
    zones: zones.map((zone) => inZones.holder(zone)),
    sites: last.sites.map((site) => inSites.holder(site)),
    ...(machines.length > 0 && { machines }),
  };
}

/** A file counts once for a machine, even if several pins cover it. Files with the same pins are added together. */
function countWarmed({ objects, warmed }: LocatedPage, onMachines: Tally): void {
  const pinsOf = (key: string) => warmed.filter(({ prefix }) => key.startsWith(prefix));
  const longestPrefix = (key: string) => key.slice(0, Math.max(0, ...pinsOf(key).map(({ prefix }) => prefix.length)));
  for (const [prefix, files] of Map.groupBy(objects, ({ key }) => longestPrefix(key))) {
    const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
    onMachines.add(Object.fromEntries(pinsOf(prefix).flatMap(({ machines }) => machines.map((name) => [name, bytes]))));
  }
}

class Tally {
  readonly #bytes = new Map<string, number>();

  add(more: BytesByName): void {
    for (const [name, bytes] of Object.entries(more)) this.#bytes.set(name, (this.#bytes.get(name) ?? 0) + bytes);
  }

  holders(): Holder[] {
    return [...this.#bytes.keys()].toSorted().map((name) => this.holder(name));
  }

  holder(name: string): Holder {
    return { name, bytes: this.#bytes.get(name) ?? 0 };
  }
}

/**
 * Returns a function that finds the nodes on a machine. A node is on the machine that its configuration names, and
 * otherwise on the one that it is named after. The default name of a node is the first label of the host name.
 */
export function nodesByMachine<Node extends ServingNode>(nodes: readonly Node[]): (machine: string) => readonly Node[] {
  const configured = Map.groupBy(nodes, ({ machine }) => machine);
  const named = Map.groupBy(configured.get(undefined) ?? [], ({ name }) => name);
  return (machine) => configured.get(machine) ?? named.get(machine) ?? named.get(machine.replace(/\..*/s, '')) ?? [];
}
