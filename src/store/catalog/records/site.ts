/**
 * The record of a site that runs its own etcd. Its content is JSON, because each node also keeps it in a file and sends
 * it to other nodes. Nodes of two releases run together, so a new field must be optional and a change must keep the
 * fields that it does not know. Ids of clusters and members are hexadecimal, as etcd prints them.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { Kv } from '../../kv/kv.ts';
import { defineRecord, keyOf, required, textField } from '../codec.ts';
import { readRecord, transact, unchanged } from '../stored.ts';

/** Where the other nodes reach a node. Each address is `host:port`. */
export type NodeAddresses = {
  /** The node port. */
  readonly address: string;
  /** The ports of etcd for clients and for other members. They are closed while the node has no member. */
  readonly client: string;
  readonly peer: string;
};

export type SiteNode = NodeAddresses & {
  readonly name: string;
  /** A random id of this admission. It tells a node from a forgotten one that had the same name. */
  readonly id: string;
  /** The path of the data directory, by which a repeated `node join` is recognized. */
  readonly directory?: string | undefined;
  /** After a move, the peer addresses under which etcd may list the node's member. Absent once that is only `peer`. */
  readonly listedPeers?: readonly string[] | undefined;
  /** How often the node has begun to serve at a new address. A data directory with a lower count was left behind. */
  readonly moves?: number | undefined;
  /** Set from `node join` until the machine starts. */
  readonly awaitsStart?: boolean | undefined;
};

export type SiteRecord = {
  /** The admitted nodes. */
  readonly nodes: readonly SiteNode[];
  /** The newest invitation. Its id is no secret, because its key also depends on the site key. */
  readonly invitation?: { readonly id: string; readonly expiresAtMs: number } | undefined;
  /** The clusters that `catalog replace-etcd` has replaced. */
  readonly replacedClusters: readonly string[];
  /** The id of the node whose member or copy the latest recovery has used. */
  readonly recoveredOn?: string | undefined;
  /** The ids of the nodes that took part in the latest recovery. */
  readonly participants?: readonly string[] | undefined;
  /** Where nodes were before they moved or were forgotten, newest first. A second site may be running there. */
  readonly formerNodes?: readonly Pick<SiteNode, 'id' | 'address'>[] | undefined;
};

const codec = defineRecord('site', 1, { json: required(1, textField) });
const key = keyOf('site');

const putOf = (record: SiteRecord) => ({ key, value: codec.encode({ json: JSON.stringify(record) }) });

export function decodeSiteRecord(value: Uint8Array): SiteRecord {
  return JSON.parse(codec.decode(value).json);
}

/** Returns undefined if the catalog has never been in a managed etcd. */
export async function findSiteRecord(kv: Kv, call: CallOptions = {}): Promise<SiteRecord | undefined> {
  const stored = await readRecord(kv, codec, key, call);
  return stored && JSON.parse(stored.record.json);
}

/** Rejects with `not_found` if there is no record. */
export async function readSiteRecord(kv: Kv, call: CallOptions = {}): Promise<SiteRecord> {
  return (await findSiteRecord(kv, call)) ?? refuseMissing();
}

/** Writes the record without a condition. It is meant for a new cluster, which no other node uses yet. */
export async function writeSiteRecord(kv: Kv, record: SiteRecord, call: CallOptions = {}): Promise<void> {
  await kv.commit({ put: [putOf(record)] }, call);
}

/**
 * Changes the record atomically, and returns the result. `change` runs again after a conflict, and returns undefined to
 * leave the record as it is. Rejects with `not_found` if there is no record.
 */
export function changeSiteRecord(
  kv: Kv,
  change: (record: SiteRecord) => SiteRecord | undefined,
  call: CallOptions = {},
): Promise<SiteRecord> {
  const attempt = async () => {
    const stored = (await readRecord(kv, codec, key, call)) ?? refuseMissing();
    const current: SiteRecord = JSON.parse(stored.record.json);
    const changed = change(current);
    const next = changed && withFormerNodes(changed, current);
    const put = next === undefined ? [] : [putOf(next)];
    return { commit: { expect: [unchanged(stored)], put, isEssential: true }, value: next ?? current };
  };
  return transact(kv, attempt, call);
}

const maxFormerNodes = 32;

function withFormerNodes(record: SiteRecord, before: SiteRecord): SiteRecord {
  const formerNodes = [...before.nodes, ...(before.formerNodes ?? [])]
    .filter(({ id, address }) => !record.nodes.some((node) => node.id === id && node.address === address))
    .map(({ id, address }) => ({ id, address }));
  return { ...record, formerNodes: formerNodes.slice(0, maxFormerNodes) };
}

/** Keeps a node from starting again without an invitation. It does nothing if there is no record. */
export async function endAdmission(kv: Kv, node: string, call: CallOptions = {}): Promise<void> {
  if ((await findSiteRecord(kv, call)) === undefined) return;
  await changeSiteRecord(
    kv,
    (record) => ({ ...record, nodes: record.nodes.filter(({ name }) => name !== node) }),
    call,
  );
}

function refuseMissing(): never {
  throw new CopysetError('not_found', 'the catalog has no record of a site that runs its own etcd');
}
