/** Answers the calls of other members. Anyone with the edge's token may read every cached block. */
import { present } from '../../../base/assert.ts';
import { CopysetError } from '../../../base/errors.ts';
import { give } from '../../../base/memory/block-memory.ts';
import { runForTeam } from '../../../base/teams/current-team.ts';
import { anonymousTeam } from '../../../base/teams/team.ts';
import { checkKey } from '../../../contracts/s3/names.ts';
import type { RecordCodec } from '../../../store/catalog/codec.ts';
import type { BlockCache } from '../../../store/disk-cache/block-cache.ts';
import type { RpcHandlers } from '../../../store/rpc/rpc.ts';
import { loadCall, maxTeamLength, readCall } from './messages.ts';
import type { SharedCache } from './shared-cache.ts';

type Dependencies = {
  readonly cache: Pick<BlockCache, 'sizeOf' | 'touch' | 'readForMember'>;
  readonly shared: SharedCache | undefined;
};

export function memberHandlers({ cache, shared }: Dependencies): RpcHandlers {
  const seeder = present(shared, 'the shared cache of a member');
  return {
    [readCall.name]: async (message, { signal, reserve, afterResponse }) => {
      const { name, ...range } = decode(readCall.request, message);
      const missing = () => new CopysetError('block.missing', `the member lacks block ${name}`);
      const size = cache.sizeOf(name);
      if (size === undefined) throw missing();
      const { from = 0, to = size } = range;
      if (from > to || to > size) throw new CopysetError('request.invalid', `block ${name} has no such range`);
      cache.touch(name);
      if (from === to) return [];
      await reserve?.(to - from);
      const bytes = await cache.readForMember(name, { from, to, of: size }, { signal });
      if (bytes === undefined) throw missing();
      afterResponse?.(() => give(bytes));
      return [bytes];
    },
    [loadCall.name]: async (message, { signal }) => {
      const { name, bytes, of, team = anonymousTeam } = decode(loadCall.request, message);
      // An impossible key would fail the whole request to the site, with the blocks of other readers.
      if (of !== undefined) checkKey(of.key);
      await runForTeam(team.slice(0, maxTeamLength), () => seeder.loadForOther({ name, bytes, of }, { signal }));
      return [];
    },
  };
}

const maxRequestBytes = 4096;

/** The request is copied, because its memory may be used again while a fetch that it has started goes on. */
function decode<Request>(codec: RecordCodec<Request>, message: Uint8Array): Request {
  if (message.byteLength > maxRequestBytes) throw new CopysetError('request.too_large', 'the request is too long');
  return codec.decode(new Uint8Array(message));
}
