/** Calls one particular member of etcd. */
import { CopysetError } from '../../../base/errors.ts';
import { type Answer, decodeAnswer } from './answers.ts';
import type { Endpoint, Sending } from './endpoint.ts';
import { KV } from './generated/rpc_pb.js';
import type { Transaction } from './transaction.ts';

/** A member's id in hexadecimal, its endpoint, and the number of the connection that was checked to lead to it. */
export type Member = { readonly id: string; readonly endpoint: Endpoint; readonly connection: number };

export const transactionCall = { method: KV.method.txn, decode: decodeAnswer };

export async function transact(member: Member, transaction: Transaction, sending: Sending): Promise<Answer> {
  const answer = await member.endpoint.call(transactionCall, transaction, sending);
  refuseOtherConnection(member);
  return answer;
}

/** gRPC connects again by itself, so an answer can come from a process that was not checked. */
export function refuseOtherConnection({ endpoint, connection }: Member): void {
  if (endpoint.connections !== connection)
    throw new CopysetError('kv.unreachable', `the connection to etcd at ${endpoint.address} was lost`);
}
