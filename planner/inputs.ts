/**
 * The inputs of the planner, and what it assumes for missing ones. On the command line and in files `fillLimit` is
 * `fill-limit`.
 */

import { CopysetError } from '../src/base/errors.ts';
import { nearestName } from '../src/base/text/spelling.ts';
import { daySec, parseQuantity, type Unit } from './units.ts';

type Input = {
  readonly unit: Unit;
  readonly usual?: string;
  readonly text: string;
  /** Nothing can be planned with 0. */
  readonly positive?: true;
};

export const inputs = {
  data: { unit: 'bytes', text: 'data to store today, without its copies', positive: true },
  growth: { unit: 'rate', usual: '30%/year', text: 'new data that stays' },
  period: { unit: 'time', usual: '1year', text: 'how long the hardware must be enough', positive: true },
  disk: { unit: 'bytes', usual: '20TB', text: 'size of a disk', positive: true },
  disksPerServer: { unit: 'number', usual: '12', text: 'disks in a server; if assumed, at most', positive: true },
  serversPerRack: { unit: 'number', usual: '10', text: 'servers in a rack', positive: true },
  minServersPerRack: { unit: 'number', usual: '3', text: 'servers that justify another rack', positive: true },
  engineCopies: {
    unit: 'factor',
    usual: '1',
    text: 'copies that HDFS, Ceph or another engine keeps of each byte on a volume',
    positive: true,
  },
  fillLimit: { unit: 'share', usual: '85%', text: 'how full the fullest disk may get', positive: true },
  fillLimitAfterFailure: {
    unit: 'share',
    usual: '95%',
    text: 'the same while a failed part is missing',
    positive: true,
  },
  read: { unit: 'rate', usual: 'data/week', text: 'what clients read at peak; usually all data once a week' },
  write: { unit: 'rate', usual: '10 x growth', text: 'what clients write at peak' },
  diskSpeed: { unit: 'rate', usual: '200MB/s', text: 'what a disk reads or writes', positive: true },
  network: { unit: 'rate', usual: '25Gbit/s', text: 'network of a server, each way', positive: true },
  serverRead: { unit: 'rate', usual: '4GB/s', text: "what a server's main thread can read from disks", positive: true },
  serverWrite: { unit: 'rate', usual: '1GB/s', text: "what a server's main thread can write", positive: true },
  serverReplication: {
    unit: 'rate',
    usual: '1.4GB/s',
    text: "what a server's main thread can replicate to or from other sites",
    positive: true,
  },
  memoryBytes: { unit: 'bytes', usual: '512MiB', text: 'the option memory-bytes of a server', positive: true },
  repairShare: {
    unit: 'share',
    usual: '50%',
    text: 'share of a disk that repair takes while users are served',
    positive: true,
  },
  detection: { unit: 'time', usual: '10min', text: 'until a lost disk is replaced by others' },
  diskLatency: { unit: 'time', usual: '10ms', text: 'mean time of a small read or durable write' },
  commitLatency: { unit: 'time', usual: '5ms', text: 'mean time of a catalog commit' },
  catalogCores: { unit: 'number', usual: '16', text: "cores of the catalog's database server", positive: true },
  objectSize: { unit: 'bytes', usual: '64MB', text: 'mean size of an object', positive: true },
  link: { unit: 'rate', usual: '10Gbit/s', text: 'link between two sites, each way', positive: true },
  roundTrip: { unit: 'time', usual: '50ms', text: 'round trip between two sites' },
  tcpBuffer: { unit: 'bytes', usual: '4MiB', text: "the kernel's largest buffer for a connection", positive: true },
  writers: { unit: 'number', usual: '1', text: 'sites in which clients write; several: multi-primary', positive: true },
  churn: { unit: 'rate', usual: '0MB/s', text: 'new data that is deleted again, without checkpoints' },
  checkpoint: { unit: 'bytes', usual: '0GB', text: 'size of a checkpoint that is sent to the other sites' },
  checkpointEvery: { unit: 'time', usual: '1h', text: 'time between checkpoints', positive: true },
  checkpointWithin: { unit: 'time', usual: '10min', text: 'until one should be in the other sites', positive: true },
  checkpointSaving: { unit: 'share', usual: '0%', text: 'share of a checkpoint that differences save on a slow link' },
  outage: { unit: 'time', usual: '1day', text: 'how long a link is down before it catches up' },
  response: { unit: 'time', usual: '15min', text: 'until an operator fails over to another site' },
  diskFailures: { unit: 'perYear', usual: '1.57%/year', text: 'disks that fail (Backblaze 2024)', positive: true },
  serverLosses: { unit: 'perYear', usual: '0.1%/year', text: 'servers that are destroyed with all disks' },
  powerFailures: { unit: 'perYear', usual: '0.2/year', text: 'power failures of a whole site' },
  lostAfterPowerFailure: { unit: 'share', usual: '0.5%', text: 'disks that do not come back from one (Cidon 2013)' },
  siteLosses: { unit: 'perYear', usual: '0.01%/year', text: 'sites that are destroyed', positive: true },
  mistakes: { unit: 'perYear', usual: '0.01%/year', text: 'data lost by operators or software' },
  serverCost: { unit: 'usd', usual: '250', text: 'USD a month for a server without disks, power included' },
  diskCost: { unit: 'usd', usual: '0.45', text: 'USD a month for a TB of disk' },
  trafficCost: { unit: 'usd', usual: '0', text: 'USD for a GB sent to another site' },
} as const satisfies Record<string, Input>;

export type InputName = keyof typeof inputs;
export type Values = Readonly<Record<InputName, number>>;
export type Source = 'given' | 'measured' | 'calculated' | 'assumed';

/** The value of an input, as text, and where it comes from. */
export type Known = { readonly text: string; readonly source: Source };
export type KnownInputs = Partial<Readonly<Record<InputName, Known>>>;

/** `fillLimit` -> `fill-limit`. */
export function keyOf(name: InputName): string {
  return name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

export function inputNamed(key: string): InputName {
  const name = (Object.keys(inputs) as InputName[]).find((each) => keyOf(each) === key);
  if (name !== undefined) return name;
  const nearest = nearestName(key, (Object.keys(inputs) as InputName[]).map(keyOf));
  const guess = nearest === undefined ? '' : `; did you mean ${nearest}?`;
  throw new CopysetError(
    'request.invalid',
    `There is no input "${key}"${guess} (\`copyset plan --details\` lists all)`,
  );
}

/** Fills in the default values of missing inputs. */
export function complete(known: KnownInputs): Readonly<Record<InputName, Known>> {
  const entries = (Object.entries(inputs) as [InputName, Input][]).map(([name, { usual = '' }]) => {
    return [name, known[name] ?? { text: usual, source: 'assumed' }] as const;
  });
  return Object.fromEntries(entries) as Record<InputName, Known>;
}

/** All values in the planner's units; growth and load may be given relative to the data. */
export function valuesOf(known: KnownInputs): Values {
  if (known.data === undefined) {
    throw new CopysetError('request.invalid', 'Say how much data there will be, for example with --data 500TB');
  }
  const all = complete(known);
  const names = Object.keys(inputs) as InputName[];
  const values = Object.fromEntries(names.map((name) => [name, 0])) as Record<InputName, number>;
  const relative: Partial<Record<InputName, () => number>> = {
    growth: () => growthOf(all.growth.text, values.data),
    ...(all.read.source === 'assumed' ? { read: () => values.data / (7 * daySec) } : {}),
    ...(all.write.source === 'assumed' ? { write: () => 10 * values.growth } : {}),
  };
  for (const name of names) {
    values[name] = relative[name]?.() ?? parseQuantity(all[name].text, inputs[name].unit, keyOf(name));
    checkRange(name, values[name]);
  }
  return values;
}

/** `2TB/day`, or `30%/year` of the data. */
function growthOf(text: string, data: number): number {
  const [, percent, time = ''] = /^(\d+(?:\.\d+)?)\s*%(\/\w+)$/.exec(text) ?? [];
  return percent === undefined
    ? parseQuantity(text, 'rate', 'growth')
    : (data * parseQuantity(`1B${time}`, 'rate', 'growth') * Number(percent)) / 100;
}

function checkRange(name: InputName, value: number): void {
  const { unit, positive }: Input = inputs[name];
  if (positive && value === 0) throw new CopysetError('request.invalid', `${keyOf(name)} must be more than 0`);
  if (unit === 'share' && value > 1) throw new CopysetError('request.invalid', `${keyOf(name)} must be at most 100%`);
  if (unit === 'number' && !Number.isInteger(value)) {
    throw new CopysetError('request.invalid', `${keyOf(name)} must be a whole number`);
  }
}
