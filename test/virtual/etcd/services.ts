/** Answers the gRPC calls of one member. The numbers of the fields are those in src/store/kv/etcd/proto. */
import { create, type DescMessage, fromBinary, type MessageInitShape, toBinary } from '@bufbuild/protobuf';
import {
  HashKVRequestSchema,
  HashKVResponseSchema,
  MemberListRequestSchema,
  MemberListResponseSchema,
  RangeRequestSchema,
  StatusResponseSchema,
  TxnRequestSchema,
  WatchRequestSchema,
} from '../../../src/store/kv/etcd/generated/rpc_pb.js';
import { random } from '../random.ts';
import { sleep } from '../scheduler.ts';
import type { ServerCall } from './channel.ts';
import { boundsOf, isWithin, versionAt, versionsFrom } from './database.ts';
import { applyWrite } from './log.ts';
import { type Member, noLeaderError } from './member.ts';
import { checkKey, checkTransaction, type Outcome, readRange, transact } from './transaction.ts';
import { bytesField, GrpcError, notModelled, numberField, textOf } from './wire.ts';

export const etcdVersion = '3.7.5';
const grpcOverheadBytes = 512 * 1024;
/** etcd serves the watches that are behind at this interval, with at most this many revisions. */
const watchBatch = { everyMs: 100, revisions: 1_000 };

export async function serve(member: Member, call: ServerCall): Promise<void> {
  try {
    const [bytes, maxBytes] = [call.message.length, member.settings.maxRequestBytes + grpcOverheadBytes];
    if (bytes > maxBytes)
      throw new GrpcError('RESOURCE_EXHAUSTED', `grpc: received message larger than max (${bytes} vs. ${maxBytes})`);
    if (call.needsLeader && !member.believesInLeader()) throw noLeaderError();
    if (call.method === 'Watch') await watch(member, call);
    else if (call.method === 'Txn') reply(member, call, await runTransaction(member, call));
    else if (call.method === 'Compact')
      reply(member, call, await member.propose(call, (data) => applyWrite(data, call)));
    else reply(member, call, { answer: await read(member, call), database: member.database });
  } catch (error) {
    if (!(error instanceof GrpcError)) throw error;
    call.answer(error);
  }
}

function reply({ settings }: Member, call: ServerCall, { database, answer }: Outcome): void {
  const ids = numberField(1, settings.clusterId) + numberField(2, settings.self.id);
  call.answer(Buffer.from(bytesField(1, ids + numberField(3, database.newest.revision)) + answer, 'latin1'));
}

async function runTransaction(member: Member, call: ServerCall): Promise<Outcome> {
  const { maxOperations, maxRequestBytes, quotaBytes } = member.settings;
  const transaction = fromBinary(TxnRequestSchema, call.message);
  const mayPut = checkTransaction(transaction, maxOperations);
  const requests = [...transaction.success, ...transaction.failure].map(({ request }) => request);
  if (requests.every((request) => request.case === 'requestRange')) {
    if (!requests.every(({ value }) => value.serializable)) await member.catchUp(call);
    return transact(member.database, transaction);
  }
  if (call.message.length > maxRequestBytes)
    throw new GrpcError('INVALID_ARGUMENT', 'etcdserver: request is too large');
  if (mayPut && member.database.fileBytes + call.message.length > quotaBytes)
    throw new GrpcError('RESOURCE_EXHAUSTED', 'etcdserver: mvcc: database space exceeded');
  return member.propose(call, (database) => transact(database, transaction));
}

async function read(member: Member, call: ServerCall): Promise<string> {
  switch (call.method) {
    case 'Range': {
      const request = fromBinary(RangeRequestSchema, call.message);
      checkKey(request.key);
      if (!request.serializable) await member.catchUp(call);
      return readRange(member.database, request);
    }
    case 'MemberList': {
      if (fromBinary(MemberListRequestSchema, call.message).linearizable) await member.catchUp(call);
      const members = member.settings.peers.map(({ id, name, url }) => {
        return { ID: BigInt(id), name, peerURLs: [url], clientURLs: member.clientUrlsOf(id) };
      });
      return encode(MemberListResponseSchema, { members });
    }
    case 'Status':
      return encode(StatusResponseSchema, {
        version: etcdVersion,
        leader: BigInt(member.leader()?.settings.self.id ?? 0),
        dbSize: BigInt(member.database.fileBytes),
        dbSizeInUse: BigInt(member.database.usedBytes),
      });
    case 'HashKV': {
      const { hash } = versionAt(member.database, Number(fromBinary(HashKVRequestSchema, call.message).revision));
      return encode(HashKVResponseSchema, { hash, compactRevision: BigInt(member.database.compactedTo) });
    }
    default:
      throw notModelled(`the call ${call.method}`);
  }
}

/** A watch reads the member's own records, however far they lag. */
async function watch(member: Member, call: ServerCall): Promise<void> {
  const { case: kind, value: request } = fromBinary(WatchRequestSchema, call.message).requestUnion;
  if (kind !== 'createRequest' || request.prevKv || request.filters.length > 0) throw notModelled('options of a watch');
  const bounds = boundsOf(request);
  const send = (answer: string) => reply(member, call, { database: member.database, answer });
  let next = Number(request.startRevision) || member.database.newest.revision + 1;
  send(numberField(3, true));
  await sleep(random() * watchBatch.everyMs);
  while (!call.isCancelled) {
    if (!member.believesInLeader() && call.needsLeader) throw noLeaderError();
    const { database } = member;
    if (next < database.compactedTo) return send(numberField(4, true) + numberField(5, database.compactedTo));
    let answer = '';
    for (const { revision, events } of versionsFrom(database, next).take(watchBatch.revisions)) {
      for (const { key, encoded } of events) if (isWithin(bounds, key)) answer += bytesField(11, encoded);
      next = revision + 1;
    }
    if (answer !== '') send(answer);
    await sleep(watchBatch.everyMs);
  }
}

function encode<Schema extends DescMessage>(schema: Schema, message: MessageInitShape<Schema>): string {
  return textOf(toBinary(schema, create(schema, message)));
}
