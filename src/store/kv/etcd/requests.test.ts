import { create, toBinary } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { hex } from '../../../base/bytes.ts';
import { seededRandom } from '../../../base/random.ts';
import { TxnRequestSchema } from './generated/rpc_pb.js';
import { type Compare, encodeTransaction, type RequestOp, type Transaction } from './requests.ts';

const random = seededRandom(1);
const oneOf = <T>(...choices: readonly T[]) => choices[random.integer(choices.length)] as T;
const some = <T>(make: () => T) => Array.from({ length: random.integer(4) }, make);
/** The sizes lie around those at which a length needs another byte. */
const bytes = () => random.bytes(oneOf(0, 1, 40, 120, 127, 128, 300, 16_380, 16_384));
const number = () => oneOf(0n, 1n, 127n, 128n, 2n ** 32n, 2n ** 53n + 1n, 2n ** 63n - 1n, -1n);
const flag = () => oneOf(true, false);

function comparison(): Compare {
  const targetUnion = oneOf<Compare['targetUnion']>(
    { case: 'createRevision', value: number() },
    { case: 'modRevision', value: number() },
    { case: 'value', value: bytes() },
  );
  const range = flag() && { rangeEnd: bytes() };
  return { result: random.integer(4), target: random.integer(4), key: bytes(), targetUnion, ...range };
}

function operation(depth: number): RequestOp {
  if (depth < 2 && random.integer(4) === 0) return { request: { case: 'requestTxn', value: transaction(depth + 1) } };
  const key = bytes();
  const flags = { countOnly: flag(), keysOnly: flag(), serializable: flag() };
  const request = oneOf<RequestOp['request']>(
    { case: 'requestRange', value: { key } },
    { case: 'requestRange', value: { key, rangeEnd: bytes(), limit: number(), revision: number(), ...flags } },
    { case: 'requestPut', value: { key, value: bytes() } },
    { case: 'requestDeleteRange', value: { key } },
  );
  return { request };
}

function transaction(depth: number): Transaction {
  const operations = () => some(() => operation(depth));
  return { success: operations(), ...(flag() && { compare: some(comparison), failure: operations() }) };
}

test('a transaction has the bytes that the generated encoder gives it', () => {
  for (let round = 0; round < 200; round++) {
    const request = transaction(0);
    const expected = toBinary(TxnRequestSchema, create(TxnRequestSchema, request));
    expect(hex(encodeTransaction(request)) === hex(expected), `round ${round}`).toBe(true);
  }
});
