/** Calls a site with the token of an edge, and asks for more than a real edge would. */
import { present } from '../../../src/base/assert.ts';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { giveAtEnd } from '../../../src/base/memory/block-memory.ts';
import { silentLog as log } from '../../../src/base/observe/log.ts';
import { type SyncRequest, syncEdge } from '../../../src/features/edge/site/messages.ts';
import { parseToken } from '../../../src/features/edge/site/token.ts';
import { Upstream, upstreamName } from '../../../src/features/edge/upstream.ts';
import { decodeAnswer, maxAnswerBytes } from '../../../src/features/sites/blocks/answer.ts';
import { ask } from '../../../src/features/sites/peers.ts';
import { maxBaseRanges, readBlocks, type WantedBlock } from '../../../src/features/sites/protocol/messages.ts';
import { forwardToHomes } from '../../../src/features/sites/requests/forward.ts';
import { versionCodec } from '../../../src/store/catalog/records/version.ts';
import { times } from './inputs.ts';
import type { Tenant } from './tenant.ts';

const report = { budgetBytes: 0, usedBytes: 0, pinnedBytes: 0, missingBytes: 0, atMs: 0 };

export class StolenEdge {
  readonly #upstream: Upstream;

  constructor(token: string) {
    this.#upstream = new Upstream({ token: parseToken(token), clock, log });
  }

  sync(request: Partial<SyncRequest> = {}) {
    return ask({ peers: this.#upstream.peers, site: upstreamName }, syncEdge, { report, ...request });
  }

  /** Returns the first page of the edge's bucket. */
  async scan() {
    for (;;) {
      const { position, buckets } = await this.sync();
      const bucket = present(buckets[0], 'a bucket').record.id;
      const { page } = await this.sync({ after: position, scanBucket: bucket });
      if (page) return { bucket, versions: page.flatMap(({ value }) => (value ? [versionCodec.decode(value)] : [])) };
    }
  }

  /** The key must be on the first page. */
  async find(key: string) {
    const { bucket, versions } = await this.scan();
    const version = versions.find((each) => each.key === key);
    const { stamp, site, classId, blocks } = present(version, `the version of ${key}`);
    return { blocks, classId, of: { bucket, key, stamp, site, at: 0 } };
  }

  async firstBlockOf(key: string) {
    const { blocks, ...place } = await this.find(key);
    const { name, bytes } = present(blocks[0], `a block of ${key}`);
    return { name, bytes, from: 0, ...place };
  }

  /** `firstSize` is the size field of the first block. */
  async readBlocks(blocks: readonly WantedBlock[], signal?: AbortSignal) {
    const request = readBlocks.request.encode({ blocks });
    const options = { signal, maxResponseBytes: maxAnswerBytes(blocks) };
    const answer = await this.#upstream.peers.callForBlocks(upstreamName, readBlocks.name, request, options);
    using _ = giveAtEnd([answer]);
    return { firstSize: decodeAnswer(upstreamName, answer, blocks.length).pieces[0]?.size, bytes: answer.byteLength };
  }

  /** Forwards a request that has no body. */
  async forward(head: ReturnType<Tenant['headOf']>, requestId: string) {
    const { peers } = this.#upstream;
    const send = forwardToHomes({ peers, awaitForwarded: async () => true, flush: async () => undefined });
    const origin = { site: upstreamName, requestId, domains: [], clientAddress: '::1', isSecure: true };
    const { status, plan, body } = await send({ ...origin, ...head, acceptsPlan: true }, (async function* () {})());
    await Array.fromAsync(body);
    return { status, plan };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#upstream.close();
  }
}

/** Names the block as its own base, in as many ranges as possible. The site works hard, and has little to send. */
export function asDifference(block: WantedBlock & { readonly bytes: number }): WantedBlock {
  const { name, bytes, of } = block;
  const rangeBytes = bytes / maxBaseRanges;
  const base = times(maxBaseRanges, (at) => ({ name, bytes, of, from: at * rangeBytes, to: (at + 1) * rangeBytes }));
  return { ...block, base };
}
