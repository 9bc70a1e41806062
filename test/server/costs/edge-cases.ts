/** The calls that an edge makes at its site, and those that members of a fleet make at each other. */
import { randomBytes } from 'node:crypto';
import { expect } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { address as addressType } from '../../../src/base/config/value.ts';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { memberKeyOf } from '../../../src/features/edge/fleet/membership.ts';
import { loadCall, readCall } from '../../../src/features/edge/fleet/messages.ts';
import { parseToken } from '../../../src/features/edge/site/token.ts';
import {
  differenceSize,
  maxBundle,
  maxManifestBytes,
  unavailableSize,
} from '../../../src/features/sites/blocks/answer.ts';
import { maxEdgeRequestBytes } from '../../../src/features/sites/peers.ts';
import type { WantedBlock } from '../../../src/features/sites/protocol/messages.ts';
import { connectRpc } from '../../../src/store/rpc/connect.ts';
import { times } from '../../support/costly/inputs.ts';
import { asDifference } from '../../support/costly/stolen-edge.ts';
import { type Case, withLargestHead } from './case.ts';
import { hugeBytes, newName, type World } from './world.ts';

function edgeCase(operation: string, variant: string, run: (world: World) => Promise<void>): Case {
  return { operation, variant, prepare: async (world) => ({ run: () => run(world) }) };
}

type Block = WantedBlock & { readonly bytes: number };

/** `describe` gets the last block of the huge object, and returns the request and the expected size field. */
function blocksCase(variant: string, describe: (last: Block) => [WantedBlock[], number]): Case {
  const prepare = async ({ edge }: World) => {
    const [seed, { of }] = [await edge.firstBlockOf('a-seed'), await edge.find('a-huge')];
    const [blocks, firstSize] = describe({ ...seed, of: { ...of, at: hugeBytes - seed.bytes } });
    return { run: async () => expect(await edge.readBlocks(blocks)).toMatchObject({ firstSize }) };
  };
  return { operation: 'edge-blocks', variant, prepare };
}

/** Stores a block that the member has not cached yet. */
async function prepareMember({ tenant, bucket, edge, grant, servers }: World) {
  const key = `a-${newName()}`;
  await tenant.ask({ method: 'PUT', path: `/${bucket}/${key}`, body: randomBytes(8 * MiB) });
  const block = await edge.firstBlockOf(key);
  const { name, dir } = servers().member;
  const { fleet } = await connectAdmin(dir).statusAtEdge({});
  const address = present(addressType.read(fleet?.address ?? ''), "the member's address");
  const transport = { ...memberKeyOf(parseToken(grant.token)), caller: 'thief', encryptsBlocks: false, clock };
  const call = async (operation: string, request: Uint8Array) => {
    const connection = connectRpc({ ...transport, address, callee: name, name });
    return (await connection.call(operation, [request], {}).finally(() => connection.close())).byteLength;
  };
  return {
    load: async () => expect(await call(loadCall.name, loadCall.request.encode(block))).toBe(0),
    read: async () => expect(await call(readCall.name, readCall.request.encode(block))).toBe(block.bytes),
  };
}

/** A list fills a message, except for this space for the other fields. */
const listBytes = maxEdgeRequestBytes - 256;

export const edgeCases: readonly Case[] = [
  edgeCase('edge-sync', 'with a scan', async ({ edge }) => {
    expect((await edge.scan()).versions.length).toBeGreaterThan(100);
  }),
  edgeCase('edge-sync', 'with the longest report', async ({ edge }) => {
    const unreachable = times(listBytes / 2, () => 'x');
    const member = { name: '?', address: '127.0.0.1:1', unreachable, sentWrongBytes: [] };
    await expect(edge.sync({ member })).rejects.toThrow('The name of a member');
  }),
  blocksCase('with the longest list', (last) => [
    times(maxBundle.blocks, () => ({ ...last, maxBytes: maxBundle.bytes / maxBundle.blocks })),
    last.bytes,
  ]),
  blocksCase('with differences', (last) => [[asDifference(last)], differenceSize]),
  blocksCase('with a search of the manifest', (last) => [
    times(maxBundle.bytes / maxManifestBytes, () => ({ ...last, bytes: undefined })),
    unavailableSize,
  ]),
  edgeCase('edge-forward', 'for a read plan', async ({ edge, tenant, bucket }) => {
    const head = tenant.headOf(withLargestHead(tenant, { method: 'GET', path: `/${bucket}/a-huge` }));
    expect(await edge.forward(head, 'A')).toMatchObject({ status: 200, plan: { version: { bytes: hugeBytes } } });
  }),
  edgeCase('edge-forward', 'with the most headers', async ({ edge, bucket }) => {
    const head = { method: 'GET', target: `/${bucket}/a-huge`, headers: times(listBytes / 2, () => 'x') };
    expect(await edge.forward(head, 'A')).toMatchObject({ status: 431 });
  }),
  { operation: 'member load', prepare: async (world) => ({ run: (await prepareMember(world)).load }) },
  {
    operation: 'member read',
    async prepare(world) {
      const { load, read } = await prepareMember(world);
      await load();
      return { run: read };
    },
  },
];
