/**
 * The two calls with which sites exchange attachments.
 *
 * - `attachments`: a site sends a digest of its shared records. If the other site has another digest, it answers with
 *   all its records, page by page, and the caller keeps the newer version of each. So news also travels through a third
 *   site, and sites that agree commit nothing.
 * - `hand-over-attachment`: the hosting site stops, and records that the caller has taken over. The caller gets that
 *   version with its next exchange, so a lost answer does no harm.
 */

import type { CallOptions } from '../../../../base/async/abort.ts';
import { equalBytes, utf8 } from '../../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../../base/errors.ts';
import { sha256 } from '../../../../base/hash/hash.ts';
import { SecretBox } from '../../../../store/access/credentials.ts';
import {
  bytesField,
  defineRecord,
  flagField,
  idField,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  uintField,
} from '../../../../store/catalog/codec.ts';
import { type AttachmentRecord, attachmentCodec } from '../../../../store/catalog/records/attachment.ts';
import { selfOf } from '../../../../store/catalog/records/group.ts';
import { answering, ask, type Peer, type PeerMethod, type Peers } from '../../peers.ts';
import type { GroupDependencies } from '../dependencies.ts';
import { idOfCaller } from '../pair-keys.ts';
import { type AttachmentRecords, belongsTo } from './records.ts';
import { isNewer, isRemoved, movedTo } from './versions.ts';

const id = idField<string>();

/** Each site encrypts the secret of an edge with its own data key, so the secret travels beside the record. */
const sentFields = { record: required(1, recordField(attachmentCodec)), secret: optional(2, textField) };
type Sent = RecordOf<typeof sentFields>;

const listing = {
  name: 'attachments',
  request: defineRecord('attachments request', 1, { digest: required(1, bytesField), after: optional(2, id) }),
  answer: defineRecord('attachments answer', 1, {
    page: required(1, listField(recordField(defineRecord('attachment for a site', 1, sentFields)))),
    /** The id after which the next page begins. */
    next: optional(2, id),
  }),
};

const handOverFields = {
  id: required(1, id),
  /** The version that the caller has checked. The hosting site refuses to hand over any other version. */
  changedAtMs: required(2, uintField),
  targetId: required(3, id),
};

export const handingOver = {
  name: 'hand-over-attachment',
  request: defineRecord('hand-over-attachment request', 1, handOverFields),
  answer: defineRecord('hand-over-attachment answer', 1, { isHandedOver: required(1, flagField) }),
};

const recordsPerPage = 200;

export type ExchangeDependencies = Pick<GroupDependencies, 'random' | 'log' | 'dataKey' | 'account'> & {
  readonly peers: Peers;
  readonly records: AttachmentRecords;
};

export function serveAttachments(deps: ExchangeDependencies): PeerMethod[] {
  const list = answering(listing, async ({ digest, after = '' }, _, options) => {
    const all = await deps.records.readShared(options);
    const rest = equalBytes(digest, digestOf(all)) ? [] : all.filter((record) => record.id > after);
    const page = rest.slice(0, recordsPerPage);
    const next = rest.length > page.length ? page.at(-1)?.id : undefined;
    return { page: page.flatMap((record) => toSent(deps, record)), next };
  });
  const handOver = answering(handingOver, async (request, peer, options) => ({
    isHandedOver: await handOverTo(deps, peer, request, options),
  }));
  return [list, handOver];
}

/** Stores the records of which the site has a newer version. */
export async function learnFrom(deps: ExchangeDependencies, site: string, options: CallOptions): Promise<void> {
  const { peers, records } = deps;
  const shared = await records.readShared(options);
  const digest = digestOf(shared);
  const known = new Map(shared.map((record) => [record.id, record]));
  let after: string | undefined;
  do {
    const { page, next } = await ask({ peers, site }, listing, { digest, after }, options);
    for (const sent of page) if (isNewer(sent.record, known.get(sent.record.id))) await store(deps, sent, options);
    after = next;
  } while (after !== undefined);
}

/** Resolves with the site's version of a record, or with undefined if it has none. */
export async function askForRecord(
  to: { readonly peers: Peers; readonly site: string },
  wanted: string,
  options: CallOptions,
): Promise<AttachmentRecord | undefined> {
  let after: string | undefined;
  do {
    // No digest is empty, so the site always answers with its records.
    const { page, next } = await ask(to, listing, { digest: new Uint8Array(), after }, options);
    const found = page.find(({ record }) => record.id === wanted);
    if (found !== undefined) return found.record;
    after = next;
  } while (after !== undefined);
  return undefined;
}

/** Resolves with false if the hosting site has changed the attachment since this version, or no longer has it. */
export async function askToHandOver(
  to: { readonly peers: Peers; readonly site: string },
  request: RecordOf<typeof handOverFields>,
  options: CallOptions,
): Promise<boolean> {
  return (await ask(to, handingOver, request, options)).isHandedOver;
}

async function handOverTo(
  { records }: ExchangeDependencies,
  peer: Peer,
  { id, changedAtMs, targetId }: RecordOf<typeof handOverFields>,
  options: CallOptions,
): Promise<boolean> {
  const group = await records.readGroup(options);
  const caller = group && idOfCaller(group, peer);
  if (group === undefined || caller === undefined)
    throw new CopysetError('site.refused', 'The calling site is not a member of the group');
  const move = { from: selfOf(group), to: { id: caller, name: peer.name }, targetId };
  const change = (record: AttachmentRecord | undefined) =>
    record?.hostingSite === group.self && record.changedAtMs === changedAtMs && !isRemoved(record)
      ? movedTo(record, move)
      : record;
  return (await records.change(id, change, options))?.hostingSite === caller;
}

async function store(
  deps: ExchangeDependencies,
  { record: sent, secret = '' }: Sent,
  options: CallOptions,
): Promise<void> {
  const { records, random, log } = deps;
  const group = await records.readGroup(options);
  if (group === undefined || !belongsTo(group, sent)) return;
  const edge = sent.edge && { ...sent.edge, encryptedSecret: boxOf(deps).encrypt(sent.id, secret, random) };
  const record = { ...sent, edge };
  let replaced: AttachmentRecord | undefined;
  const keepNewer = (current: AttachmentRecord | undefined) => {
    replaced = isNewer(record, current) ? current : undefined;
    return isNewer(record, current) ? record : current;
  };
  try {
    await records.change(record.id, keepNewer, options);
  } catch (error) {
    // A name that is taken must not hold up the other records. A later exchange stores this record when the name is
    // free.
    if (isCopysetError(error, 'already_exists')) return;
    throw error;
  }
  const name = (replaced?.target ?? replaced?.edge)?.name;
  if (replaced?.hostingSite === group.self && record.hostingSite !== group.self && name !== undefined)
    log.info(`Another site has taken over this site's ${record.kind}.`, { [record.kind]: name });
}

/** Returns the record as it is sent. An edge is left out if its secret was encrypted with a root key that is lost. */
function toSent(deps: ExchangeDependencies, record: AttachmentRecord): Sent[] {
  const { edge } = record;
  if (edge === undefined) return [{ record }];
  const box = boxOf(deps);
  if (!box.canDecrypt(edge.id, edge.encryptedSecret)) return [];
  const secret = box.decrypt(edge.id, edge.encryptedSecret);
  return [{ record: { ...record, edge: { ...edge, encryptedSecret: new Uint8Array() } }, secret }];
}

function boxOf({ dataKey, account }: ExchangeDependencies): SecretBox {
  return new SecretBox({ dataKey, rootSecret: account.current.key.secretAccessKey });
}

function digestOf(records: readonly AttachmentRecord[]): Uint8Array {
  const versions = records.map((each) => [each.id, each.hostingSite, each.moves, each.changedAtMs, isRemoved(each)]);
  return sha256(utf8(JSON.stringify(versions)));
}
