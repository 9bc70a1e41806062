/** Derives from the catalog and the layout which nodes, zones and sites hold the objects under a prefix. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { CopysetError } from '../../../base/errors.ts';
import {
  type LocalityService,
  type LocatedObject,
  type LocateQuery,
  maxPageVersions,
  type ServingNode,
} from '../../../contracts/admin/locality-service.ts';
import { partitionOf } from '../../../contracts/storage/block-name.ts';
import { codeOfClass } from '../../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { findBucket } from '../../catalog/buckets.ts';
import type { BlockRef } from '../../catalog/codec.ts';
import { allEdges, edgeCodec, isGranted } from '../../catalog/records/attachment.ts';
import type { BucketRecord } from '../../catalog/records/bucket.ts';
import { type VersionRecord, versionCodec, versionsIn, versionsOf } from '../../catalog/records/version.ts';
import { isReplicated, readLinkReports } from '../../catalog/replicated.ts';
import { collectRecords, type Scanned, scanRecords } from '../../catalog/stored.ts';
import type { Kv } from '../../kv/kv.ts';
import { type ClassLayout, copysetOfPartition } from '../../layout/layout.ts';
import { walkContent } from '../../object/content/manifest.ts';
import { bucketSitesInfo, replicationOf } from '../../object/replication-info.ts';
import { fragmentBytes } from '../../replica/coded/fragments.ts';
import { wanted } from '../../replica/core/wanted.ts';
import { namedLevel } from '../../startup/failure-domain.ts';
import type { Storage } from '../../startup/storage.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';

/** A page ends early after about this many blocks. An object's size does not tell them, because tensors are cut. */
const maxPageBlocks = 65_536;
/** Hashes spread blocks evenly, so this many of them tell where a larger object is within about two percent. */
const maxObjectBlocks = 4_096;
const manifestsAtOnce = 8;
/** A store on one machine has no node name. */
const onlyNode = 'server';

export function localityService(deps: ServiceDependencies): LocalityService {
  const { storage } = deps;
  return {
    async locateObjects(query, options = {}) {
      const { kv } = storage.context;
      const { record: bucket } = await findBucket(kv, query.bucket, options);
      const { sites, sitesWith } = await readSites(kv, bucket, options);
      const { versions, next } = await readPage(kv, bucket, query, options);
      const nodes = servingNodes(deps);
      const holders = new Holders(storage, nodes);
      const locate = async (version: Scanned<VersionRecord>) => {
        const { key, bytes } = version.record;
        return { key, bytes, ...(await holders.count(version.record, options)), sites: sitesWith(version) };
      };
      const objects: LocatedObject[] = [];
      while (objects.length < versions.length && holders.countedBlocks < maxPageBlocks) {
        const batch = versions.slice(objects.length, objects.length + manifestsAtOnce);
        objects.push(...(await mapBounded(batch, manifestsAtOnce, locate)));
      }
      const warmed = await readWarmed(kv, bucket, objects, options);
      return { objects, next: objects.length < versions.length ? objects.at(-1)?.key : next, nodes, sites, warmed };
    },
  };
}

/** Only the operator's pins count. If reports did, a stolen machine could attract pods and their credentials. */
async function readWarmed(kv: Kv, bucket: BucketRecord, objects: readonly LocatedObject[], options: CallOptions) {
  return (await collectRecords(kv, edgeCodec, allEdges, options))
    .flatMap(({ pins, buckets, removedAtMs }) =>
      removedAtMs === undefined && isGranted(buckets, bucket) ? (pins?.list ?? []) : [],
    )
    .filter((pin) => pin.bucket === bucket.name && objects.some(({ key }) => key.startsWith(pin.prefix)))
    .map(({ prefix, machines }) => ({ prefix, machines }));
}

async function readSites(kv: Kv, bucket: BucketRecord, options: CallOptions) {
  if (!isReplicated(bucket)) return { sites: [], sitesWith: () => [] };
  const { replicaOf, sites = [] } = bucketSitesInfo(bucket);
  if (replicaOf?.isIncomplete === true) {
    const problem = `this site does not have all of bucket ${bucket.name} yet`;
    throw new CopysetError('precondition_failed', `${problem}. Wait until it does, or ask site ${replicaOf.home}`);
  }
  const reports = await readLinkReports(kv, bucket, options);
  return {
    sites: replicaOf === undefined || replicaOf.isWriter ? sites : [replicaOf.home, bucket.sites.self],
    sitesWith: (version: Scanned<VersionRecord>) => replicationOf(bucket, version, reports).durableIn,
  };
}

/**
 * Returns the current versions of the next keys. The versions of a key are sorted newest first. A page ends only at an
 * object that exists, because `next` must not show the name of a deleted one to a key that may not list versions.
 */
async function readPage(kv: Kv, bucket: BucketRecord, query: LocateQuery, options: CallOptions) {
  const { prefix, after, limit = maxPageVersions } = query;
  if (after?.startsWith(prefix) === false)
    throw new CopysetError('request.invalid', 'after must be the value of next from a page with the same prefix');
  const all = versionsIn(bucket.id, prefix);
  const range = { from: after === undefined ? all.from : versionsOf(bucket.id, after).to, to: all.to };
  const versions: Scanned<VersionRecord>[] = [];
  let scanned = 0;
  let lastKey: string | undefined;
  for await (const version of scanRecords(kv, versionCodec, range, options)) {
    if (scanned++ >= limit && versions.length > 0) return { versions, next: versions.at(-1)?.record.key };
    const { key, isDeleteMarker } = version.record;
    if (key !== lastKey && !isDeleteMarker) versions.push(version);
    lastKey = key;
  }
  return { versions, next: undefined };
}

function servingNodes({ cluster, storage, endpoint }: ServiceDependencies): ServingNode[] {
  if (cluster === undefined) return [{ name: onlyNode, endpoint: endpoint() }];
  const disks = storage.registry.all().filter(({ entry }) => !isUrl(entry.path));
  const zones = new Map(disks.map(({ node, entry }) => [node, namedLevel(entry.domain, 'zone')]));
  return cluster.nodes
    .flatMap(({ name, isLive, heartbeat: { machine, zone, endpoint } }) =>
      isLive && endpoint !== undefined ? { name, machine, zone: zones.get(name) ?? zone, endpoint } : [],
    )
    .toSorted((left, right) => left.name.localeCompare(right.name, 'en', { numeric: true }));
}

type Names = { readonly nodes: ReadonlySet<string>; readonly zones: ReadonlySet<string> };

/** Finds the nodes and zones that hold blocks. It remembers them for each partition, so it serves only one page. */
class Holders {
  countedBlocks = 0;
  readonly #storage: Storage;
  readonly #nodes: ReadonlyMap<string, ServingNode>;
  readonly #layouts = new Map<number, Promise<ClassLayout>>();
  readonly #names = new Map<string, Names>();

  constructor(storage: Storage, nodes: readonly ServingNode[]) {
    this.#storage = storage;
    this.#nodes = new Map(nodes.map((node) => [node.name, node]));
  }

  async count(version: VersionRecord, options: CallOptions): Promise<Pick<LocatedObject, 'nodes' | 'zones'>> {
    if (version.bytes === 0) return { nodes: {}, zones: {} };
    const { classId } = version;
    const layout = await this.#layouts.getOrInsertComputed(classId, () =>
      this.#storage.layouts.refresh(classId, options),
    );
    const [nodes, zones] = [new Map<string, number>(), new Map<string, number>()];
    let [blocks, countedBytes] = [0, 0];
    for await (const { ref } of walkContent(this.#storage.context, version, options)) {
      for (const { names, bytes } of this.#partsOf(layout, ref)) {
        for (const node of names.nodes) nodes.set(node, (nodes.get(node) ?? 0) + bytes);
        for (const zone of names.zones) zones.set(zone, (zones.get(zone) ?? 0) + bytes);
      }
      countedBytes += ref.bytes;
      if (++blocks === maxObjectBlocks) break;
    }
    this.countedBlocks += blocks;
    const scaled = (counts: Map<string, number>) =>
      Object.fromEntries(
        [...counts].map(([name, bytes]) => [name, Math.round((bytes / countedBytes) * version.bytes)]),
      );
    return { nodes: scaled(nodes), zones: scaled(zones) };
  }

  /**
   * Returns who holds how many bytes of a block. Parity does not count, because a healthy read does not use it. During
   * a move, only the volumes that keep their place are sure to have the block.
   */
  #partsOf(layout: ClassLayout, ref: BlockRef): { readonly names: Names; readonly bytes: number }[] {
    const code = codeOfClass(layout.classId);
    if (code === undefined) {
      const partition = partitionOf(ref.name);
      const stays = (id: VolumeId) => layout.moving.get(partition)?.includes(id) !== false;
      const find = () => this.#namesOf(copysetOfPartition(layout, partition).filter(stays));
      return [{ names: this.#names.getOrInsertComputed(`${layout.classId} ${partition}`, find), bytes: ref.bytes }];
    }
    const dataSlots = wanted(layout, ref.name).slice(0, code.data);
    return dataSlots.flatMap(({ volume, earlier }, index) => {
      const bytes = fragmentBytes(code, ref.bytes, index);
      if (volume === undefined || earlier.length > 0 || bytes === 0) return [];
      return { names: this.#names.getOrInsertComputed(volume, () => this.#namesOf([volume])), bytes };
    });
  }

  #namesOf(volumes: readonly VolumeId[]): Names {
    const nodes = volumes.flatMap((id) => {
      const volume = this.#storage.registry.get(id);
      if (volume === undefined || volume.isOffline || isUrl(volume.entry.path)) return [];
      return this.#nodes.get(volume.node ?? onlyNode) ?? [];
    });
    return { nodes: new Set(nodes.map(({ name }) => name)), zones: new Set(nodes.flatMap(({ zone }) => zone ?? [])) };
  }
}
