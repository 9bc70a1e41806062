/** The model and a real etcd get the same random requests, and must give the same answers and errors. */
import { create, type DescMethod, fromBinary, type MessageInitShape, toBinary, toJsonString } from '@bufbuild/protobuf';
import { expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import { decodeWatchAnswer, type WatchAnswer } from '../../../src/store/kv/etcd/answers.ts';
import { Endpoint } from '../../../src/store/kv/etcd/endpoint.ts';
import {
  type CompareSchema,
  KV,
  type RequestOpSchema,
  type TxnRequestSchema,
  Watch,
} from '../../../src/store/kv/etcd/generated/rpc_pb.js';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { sized } from '../../support/size.ts';
import { tester } from '../scheduler.ts';
import type { Answer } from './channel.ts';
import { DataFile } from './data-file.ts';
import { Member } from './member.ts';
import { serve } from './services.ts';
import { settingsOf } from './settings.ts';
import type { GrpcError } from './wire.ts';

const limits = ['--max-txn-ops=5', '--max-request-bytes=10000', '--unsafe-no-fsync=true'];
const identity = ['--name=one', '--initial-cluster=one=http://one:2380', '--advertise-client-urls=http://one:2379'];
const keys = [[0], [1], [1, 0], [2], [0x7f], [0x80], [0xc3, 0xa9], [0xff]].map((bytes) => Uint8Array.from(bytes));

/** The revisions in the requests are near `newest`, and a few are in the future. */
function requestsNear(newest: number, random: Random) {
  const oneIn = (count: number) => random.integer(count) === 0;
  const several = <T>(limit: number, make: () => T) => Array.from({ length: random.integer(limit + 1) }, make);
  const revision = () => BigInt(Math.max(1, newest + 1 - random.integer(12)));
  const key = () => (oneIn(200) ? utf8('') : pick(random, keys));
  const range = () => ({ key: key(), ...(oneIn(2) && { rangeEnd: key() }) });
  const value = () =>
    oneIn(100) ? new Uint8Array(pick(random, [11_000, 600_000])) : utf8('x'.repeat(random.integer(3)));
  const read = () => {
    const options = { keysOnly: oneIn(5), countOnly: oneIn(5), serializable: oneIn(2) };
    return { ...range(), ...options, limit: BigInt(random.integer(3)), revision: oneIn(3) ? revision() : 0n };
  };
  const comparison = (): MessageInitShape<typeof CompareSchema> => {
    const targets = [
      { case: 'version', value: BigInt(random.integer(3)) },
      { case: 'createRevision', value: oneIn(2) ? 0n : revision() },
      { case: 'modRevision', value: oneIn(4) ? 0n : revision() },
      { case: 'value', value: value() },
    ] as const;
    const targetUnion = pick(random, targets);
    return { ...range(), result: random.integer(4), target: targets.indexOf(targetUnion), targetUnion };
  };
  const operation = (depth: number): MessageInitShape<typeof RequestOpSchema> => {
    if (depth < 2 && oneIn(6)) return { request: { case: 'requestTxn', value: transaction(depth + 1) } };
    if (oneIn(2)) return { request: { case: 'requestPut', value: { key: key(), value: value() } } };
    if (oneIn(3)) return { request: { case: 'requestDeleteRange', value: range() } };
    return { request: { case: 'requestRange', value: read() } };
  };
  const transaction = (depth = 0): MessageInitShape<typeof TxnRequestSchema> => {
    const branch = () => several(3, () => operation(depth));
    return { compare: several(2, comparison), success: branch(), failure: branch() };
  };
  return { oneIn, revision, read, transaction };
}

/** Resolves with the model's answer. The first answer of a watch only confirms it, and is skipped. */
function askModel(member: Member, { name, input }: DescMethod, request: object): Promise<Answer> {
  const { promise, resolve, reject } = Promise.withResolvers<Answer>();
  let left = name === 'Watch' ? 2 : 1;
  const answer = (sent: Answer) => {
    call.isCancelled = --left === 0;
    if (call.isCancelled) resolve(sent);
  };
  const message = Buffer.from(toBinary(input, create(input, { ...request })));
  const call = { method: name, message, needsLeader: false, isCancelled: false, answer };
  serve(member, call).catch(reject);
  return promise;
}

/** Ignores all headers, except for the revision in the outermost one. */
function essenceOf({ output }: DescMethod, answer: Uint8Array | GrpcError): object {
  if (answer instanceof Error) return { code: answer.code, details: answer.details };
  const json = toJsonString(output, fromBinary(output, answer));
  const { revision } = JSON.parse(json).header;
  return { revision, ...JSON.parse(json, (name, value) => (name === 'header' ? undefined : value)) };
}

function eventsIn({ canceled, compactRevision, events }: WatchAnswer) {
  return { canceled, compactRevision, events: [...events] };
}

test('the model answers as etcd does', async ({ skip }) => {
  skip(whyNoEtcd() !== undefined, whyNoEtcd());
  const etcd = await startEtcd(...limits);
  onTestFinished(() => etcd.stop());
  const real = new Endpoint(etcd.endpoint, { clock: systemClock, callTimeoutMs: 60_000 });
  onTestFinished(() => real.close());
  const model = new Member(tester, settingsOf([...identity, ...limits]), new DataFile('/model'));
  const errors = new Set<string>();
  const compare = async (method: DescMethod, request: object) => {
    const calling = real.call({ method, decode: (bytes) => bytes }, { ...request });
    const expected = await calling.catch((error: Error) => error.cause as GrpcError);
    const shown = toJsonString(method.input, create(method.input, { ...request })).slice(0, 2_000);
    expect(essenceOf(method, await askModel(model, method, request)), shown).toEqual(essenceOf(method, expected));
    if (expected instanceof Error) errors.add(expected.details.replace(/\d+/g, 'N'));
  };
  const compareWatch = async (startRevision: bigint) => {
    const value = { key: Uint8Array.of(1), rangeEnd: Uint8Array.of(0xff), startRevision };
    await compare(KV.method.txn, { success: [{ request: { case: 'requestPut', value: { key: value.key } } }] });
    const answer = await askModel(model, Watch.method.watch, { requestUnion: { case: 'createRequest', value } });
    for await (const expected of real.history(value, {})) {
      if (expected.created) continue;
      return expect(eventsIn(decodeWatchAnswer(new Uint8Array(answer as Buffer)))).toEqual(eventsIn(expected));
    }
  };

  const random = seededRandom(1);
  for (let round = 0; round < sized({ sample: 1_000, full: 20_000 }); round++) {
    const { oneIn, revision, read, transaction } = requestsNear(model.database.newest.revision, random);
    if (oneIn(40)) await compareWatch(revision());
    else if (oneIn(15)) await compare(KV.method.compact, { revision: revision(), physical: true });
    else if (oneIn(8)) await compare(KV.method.range, read());
    else await compare(KV.method.txn, transaction());
  }
  expect([...errors]).toHaveLength(7);
});
