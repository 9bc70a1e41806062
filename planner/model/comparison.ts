/**
 * The mathematical model: N nodes with availabilities P_i, M replicas, message delay D, block size B, cache latency R.
 * It compares protocols by availability, latency and traffic.
 */
import { CopysetError } from '../../src/base/errors.ts';
import { type Column, printTable } from '../../src/clients/terminal/print.ts';
import { parseQuantity, printTime, type Unit, yearSec } from '../units.ts';
import { docObjective, domainQuorumAvailability } from './availability.ts';
import { paretoFront, recommend } from './choice.ts';
import { evaluate, readersNeeded, writersNeeded } from './evaluate.ts';
import { at, mean, range } from './math.ts';
import { commCost, type Mode, modes, type ReadLevel } from './protocols.ts';

export type Parameters = {
  readonly N: number;
  readonly M: number;
  /** One way between two nodes, seconds. */
  readonly D: number;
  readonly B: number;
  /** Seconds of a read that the cache answers. */
  readonly R: number;
  /** Of each node. */
  readonly P: readonly number[];
};

const usual = { N: '5', M: '3', D: '30ms', B: '8MiB', R: '1ms', P: '99.9%' };

/** From texts such as `D=30ms`; several availabilities are separated by `/`. */
export function modelFrom(given: Readonly<Record<string, string>>): Parameters {
  const unknown = Object.keys(given).find((name) => !Object.hasOwn(usual, name));
  if (unknown !== undefined) {
    throw new CopysetError('request.invalid', `The model has no "${unknown}"; set ${Object.keys(usual).join(', ')}`);
  }
  const texts = { ...usual, ...given };
  const read = (name: keyof typeof usual, unit: Unit) => parseQuantity(texts[name], unit, name);
  const [N, M] = [read('N', 'number'), read('M', 'number')];
  const each = texts.P.split('/').map((text) => parseQuantity(text, 'share', 'P'));
  const P = each.length === 1 ? range(N).map(() => at(each, 0)) : each;
  if (!Number.isInteger(N) || N > 1000 || !Number.isInteger(M) || M < 1 || M > Math.min(N, 15) || P.length !== N) {
    throw new CopysetError(
      'request.invalid',
      'Give N nodes (up to 1000), M of them (up to 15), and one P or N of them',
    );
  }
  return { N, M, D: read('D', 'time'), B: read('B', 'bytes'), R: read('R', 'time'), P };
}

export type Compared = {
  readonly id: Mode;
  /** P(some replica set cannot be written, or read). */
  readonly writeUnavailability: number;
  readonly readUnavailability: number;
  readonly writeSec: number;
  readonly readSec: number;
  readonly messages: number;
  /** Copies that exist when a write is acknowledged. */
  readonly copiesAtOnce: number;
  /** How long a read may miss the latest write. */
  readonly staleSec: number;
};

const readLevels: Readonly<Record<Mode, ReadLevel>> = {
  raft: 'lease',
  multipaxos: 'lease',
  paxos: 'quorum',
  chain: 'tail',
  'primary-sync': 'lease',
  'primary-async': 'local',
  'multi-primary': 'local',
  quorum: 'quorum',
};

export type Comparison = {
  readonly parameters: Parameters;
  readonly protocols: readonly Compared[];
  /** Protocols that no other beats in everything. */
  readonly front: readonly string[];
  /** The fastest for writes of those that keep every acknowledged write and never answer with stale data. */
  readonly chosen: string | null;
  /** 1 - mean(P): the share of nodes that are down. It depends on P alone, so it cannot rank designs. */
  readonly meanDown: number;
};

export function compareProtocols(parameters: Parameters): Comparison {
  const protocols = modes.map((mode) => behaviorOf(mode, parameters));
  const metrics = ['writeUnavailability', 'readUnavailability', 'writeSec', 'readSec', 'messages', 'staleSec'];
  const points = protocols.map((each) => ({
    ...each,
    singleCopy: Number(each.copiesAtOnce < Math.min(2, parameters.M)),
  }));
  const limits = [
    { metric: 'singleCopy', max: 0 },
    { metric: 'staleSec', max: 0 },
  ];
  return {
    parameters,
    protocols,
    front: paretoFront({ points, minimise: [...metrics, 'singleCopy'] }).ids,
    chosen: recommend({ points, constraints: limits, minimise: 'writeSec' }).chosen,
    meanDown: docObjective({ p: parameters.P }).value,
  };
}

const objectBytes = 64e6;

/** Every node is a site of its own, and as many clients are near each replica. */
export function behaviorOf(mode: Mode, { N, M, D, B, R, P }: Parameters): Compared {
  const level = readLevels[mode];
  const sites = range(M);
  const result = evaluate({
    config: {
      mode,
      readLevel: level,
      nodes: sites.map((site) => ({ site, up: at(P, site) })),
      blockBytes: B,
      cacheObjects: 1_000,
    },
    inputs: {
      sites: sites.map((site) => ({ name: String(site), up: 1 })),
      rttSec: sites.map((from) => sites.map((to) => (from === to ? 0.0004 : 2 * D))),
      diskWriteSec: 0.001,
      diskReadSec: 0.001,
      clients: sites.map((site) => ({ site, weight: 1 / M })),
      workload: { readsPerSec: 1, writesPerSec: 1, objectBytes, objects: 10_000, zipfAlpha: 0.9 },
      cacheLatencySec: R,
      bandwidthBps: 1.25e9,
      perBlockSec: 0.0002,
      headerBytes: 200,
      ackBytes: 100,
      egressUsdPerGB: 0,
      storageUsdPerGBMonth: 0,
    },
  });
  /** Neighbors on a ring keep the replicas of one set; there are as many sets as nodes, or one when M = N. */
  const someSetDown = (needed: number) => {
    const survival = range(N === M ? 1 : N).map((first) => {
      const nodes = sites.map((next) => at(P, (first + next) % N));
      return Math.log1p(-domainQuorumAvailability({ domains: [{ up: 1, nodes }], k: needed }).unavailability);
    });
    return -Math.expm1(survival.reduce((total, each) => total + each, 0));
  };
  return {
    id: mode,
    writeUnavailability: someSetDown(writersNeeded(mode, M, null)),
    readUnavailability: someSetDown(readersNeeded(level, M, null)),
    writeSec: result.writeLatencySec,
    readSec: result.readLatencySec,
    messages: commCost({ mode, nodeSites: sites, clientSite: 0, sizeBytes: B, headerBytes: 200, ackBytes: 100 })
      .messages,
    copiesAtOnce: writersNeeded(mode, M, null),
    staleSec: result.stalenessWindowSec ?? 0,
  };
}

export function printComparison({ parameters, protocols, front, chosen, meanDown }: Comparison): string {
  const downtime = (share: number) => printTime(share * yearSec);
  const columns: readonly Column<Compared>[] = [
    { head: 'PROTOCOL', cell: ({ id }) => `${id}${id === chosen ? ' *' : ''}${front.includes(id) ? '' : ' -'}` },
    { head: 'NO WRITES', cell: (each) => downtime(each.writeUnavailability), right: true },
    { head: 'NO READS', cell: (each) => downtime(each.readUnavailability), right: true },
    { head: 'WRITE', cell: ({ writeSec }) => printTime(writeSec), right: true },
    { head: 'READ', cell: ({ readSec }) => printTime(readSec), right: true },
    { head: 'MESSAGES', cell: ({ messages }) => String(messages), right: true },
    { head: 'COPIES', cell: ({ copiesAtOnce }) => String(copiesAtOnce), right: true },
    { head: 'STALE', cell: ({ staleSec }) => (staleSec === 0 ? 'never' : printTime(staleSec)), right: true },
  ];
  const { N, M, D, B, R, P } = parameters;
  const setting = `N=${N} nodes, M=${M} replicas, D=${printTime(D)}, B=${B / 2 ** 20} MiB, R=${printTime(R)}`;
  return [
    `${setting}, P=${(100 * mean(P)).toPrecision(4)} %\n\n`,
    printTable(columns, protocols),
    '\n*  the fastest writes of those that never return stale data and keep a second copy\n',
    '-  another protocol is at least as good in everything\n',
    'NO WRITES, NO READS: time in a year in which some of the data cannot be written or read\n',
    'WRITE, READ: mean time for an object of 64 MB. MESSAGES: for each block\n',
    'COPIES: durable when a write is acknowledged. STALE: how long reads may miss a write\n',
    `1 - mean(P) = ${(100 * meanDown).toPrecision(2)} % of the nodes are down on average, whatever the protocol\n`,
  ].join('');
}
