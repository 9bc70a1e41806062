/**
 * Makes an edge a member of its fleet. It opens the port for the other members, tells the site about itself, and stores
 * the site's list, so that members which restart during an outage still find each other.
 */
import { concatBytes, equalBytes, utf8 } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { type Address, address as addressType, printAddress } from '../../../base/config/value.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import type { BackgroundJob, JobRunner } from '../../../base/jobs/runner.ts';
import type { BlockMemory } from '../../../base/memory/block-memory.ts';
import { ipRange } from '../../../base/net/ip-range.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { FleetAtMember, MemberState } from '../../../contracts/admin/edge-service.ts';
import type { Disk } from '../../../store/disk/disk.ts';
import { readWholeFile, replaceFile } from '../../../store/disk/disk.ts';
import type { BlockCache } from '../../../store/disk-cache/block-cache.ts';
import type { BlockThreads } from '../../../store/rpc/blocks/block-threads.ts';
import { connectRpc } from '../../../store/rpc/connect.ts';
import { listenRpc, type RpcListener } from '../../../store/rpc/listen.ts';
import type { RpcHandlers } from '../../../store/rpc/rpc.ts';
import type { MemberInfo } from '../site/member-records.ts';
import { type MemberList, memberListCodec, type SyncAnswer } from '../site/messages.ts';
import type { EdgeToken } from '../site/token.ts';
import { Fleet, type FleetOptions } from './fleet.ts';

export type MemberSettings = {
  readonly name: string;
  readonly listen: Address;
  /** Where the others call this member; by default `listen`. The site replaces a wildcard by the address it sees. */
  readonly address?: Address | undefined;
  readonly encryptsBlocks: boolean;
  readonly threads?: BlockThreads;
};

type MembershipOptions = MemberSettings & {
  readonly token: EdgeToken;
  readonly home: Disk;
  readonly memory: BlockMemory;
  readonly cache: BlockCache;
  readonly clock: Clock;
  readonly log: Log;
  readonly runner: JobRunner;
};

type ListPlace = Pick<MembershipOptions, 'home' | 'token'>;

const listPath = 'members';
const maxReportedNames = 8;
const probeEveryMs = 5_000;

/** The TLS identity and the secret with which the members of a fleet call each other. */
export function memberKeyOf({ secret }: EdgeToken): { readonly identity: string; readonly secret: Uint8Array } {
  return { identity: 'copyset-member', secret: deriveKey(secret, 'copyset fleet member v1') };
}

export class Membership {
  readonly fleet: Fleet;
  readonly #options: MembershipOptions;
  readonly #listener: RpcListener;
  readonly #address: string;
  readonly #probes: BackgroundJob;
  #isListStored = true;

  private constructor(options: MembershipOptions, listener: RpcListener) {
    const { name, token, listen, address: own = listen, encryptsBlocks, threads, clock, log } = options;
    this.#options = options;
    this.#listener = listener;
    this.#address = printAddress({ host: own.host, port: own.port || listener.port });
    // Blocks come from many members at once, so one connection to each is enough.
    const transport = { ...memberKeyOf(token), caller: name, encryptsBlocks, blockConnections: 1, threads, clock };
    const connect: FleetOptions['connect'] = (member) => {
      const address = addressType.read(member.address) ?? { host: '', port: -1 };
      return connectRpc({
        ...transport,
        memory: options.memory,
        address,
        callee: member.name,
        name: `member ${member.name}`,
      });
    };
    this.fleet = new Fleet({ name, connect, clock, log });
    this.#probes = options.runner.every(
      'probes of members',
      { on: 'every-node', withOldCatalog: 'run', pauseMs: probeEveryMs, isUrgent: true },
      (call) => this.fleet.probe(call),
    );
  }

  /** Rejects with `request.invalid` for a name or address that the site would refuse, and like `listenRpc`. */
  static async open(options: MembershipOptions): Promise<Membership> {
    const { name, listen, encryptsBlocks, threads, clock, log } = options;
    checkSettings(options);
    const list = await readList(options).catch(throwIfBug);
    const membership = new Membership(
      options,
      await listenRpc({ listen, callee: name, encryptsBlocks, threads, clock, log }),
    );
    if (list !== undefined) membership.#adopt(list);
    return membership;
  }

  /** A caller need not be listed, because it may have joined a moment ago. */
  serve(handlers: RpcHandlers): void {
    this.#listener.serve({ ...memberKeyOf(this.#options.token), handlers, mayConnect: async () => true });
  }

  /** Returns what the member says about itself in `edge-sync`. */
  info(): MemberInfo {
    const { name, list, members } = this.fleet;
    const namesOf = (...states: MemberState[]) =>
      members.flatMap((member) => (states.includes(member.state) ? member.name : [])).slice(0, maxReportedNames);
    const faults = { unreachable: namesOf('unreachable', 'slow'), sentWrongBytes: namesOf('wrong-bytes') };
    const missed = members.filter(({ hasMissedProbe, state }) => hasMissedProbe && state !== 'silent');
    const missedProbe = missed.slice(0, maxReportedNames).map((member) => member.name);
    return { name, address: this.#address, listDigest: list?.digest, ...faults, missedProbe };
  }

  /** Uses the list of an answer at once. If the disk cannot store it, each further answer tries again. */
  async noteAnswer(answer: SyncAnswer): Promise<void> {
    const { home, token } = this.#options;
    const changed = answer.isRemoved ? { digest: '', members: [] } : answer.list;
    if (changed !== undefined) {
      this.#adopt(changed);
      this.#isListStored = false;
    }
    const { list } = this.fleet;
    if (this.#isListStored || list === undefined) return;
    try {
      await replaceFile(home, listPath, concatBytes(utf8(token.id), memberListCodec.encode(list)));
      this.#isListStored = true;
    } catch (error) {
      throwIfBug(error);
    }
  }

  status(): FleetAtMember {
    const members = this.fleet.members.map(({ name, address, state }) => ({ name, address, state }));
    return { member: this.fleet.name, address: this.#address, members };
  }

  async close(): Promise<void> {
    await this.#probes.stop();
    this.fleet.close();
    await this.#listener.close();
  }

  #adopt(list: MemberList): void {
    const { fleet } = this;
    const names = () => fleet.members.map(({ name }) => name).join();
    const before = names();
    fleet.adopt(list);
    if (names() !== before) void this.#options.cache.markCopies((name) => !fleet.ranksFirst(name));
  }
}

/**
 * Rejects with `request.invalid` if the directory is that of a member. Alone, the edge would look healthy, withhold its
 * share from the others, and load all of the fleet's pins from the site.
 */
export async function refuseFormerMember(place: ListPlace): Promise<void> {
  const list = await readList(place).catch(throwIfBug);
  if (list === undefined || list.members.length === 0) return;
  const advice = 'Start it with --member-listen, and with the same --machine as before';
  const details = { hint: `to run it alone instead, delete ${place.home.root}/${listPath}` };
  throw new CopysetError('request.invalid', `This edge is a member of a fleet. ${advice}`, { details });
}

function checkSettings({ name, listen, address = listen }: MemberSettings): void {
  if (!/^[\w.-]{1,253}$/.test(name)) {
    const rule = 'Give --machine up to 253 letters, digits, dots, dashes and underscores';
    throw new CopysetError('request.invalid', `"${name}" cannot be the name of a member. ${rule}`);
  }
  if (ipRange(address.host) === undefined) {
    const advice = 'Give --member-address the IP address of this machine';
    throw new CopysetError('request.invalid', `Members do not look up host names such as ${address.host}. ${advice}`);
  }
}

/** The file begins with the id of the edge, because the list is of no use with another token. */
async function readList({ home, token }: ListPlace): Promise<MemberList | undefined> {
  const stored = await readWholeFile(home, listPath);
  const id = utf8(token.id);
  if (stored === undefined || !equalBytes(stored.subarray(0, id.byteLength), id)) return undefined;
  return memberListCodec.decode(stored.subarray(id.byteLength));
}
