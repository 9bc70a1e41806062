/** Combines flags, a YAML file and the measurements of a running store into one question. */

import { CopysetError } from '../src/base/errors.ts';
import { parseCode } from '../src/contracts/storage/erasure-code.ts';
import { type Level, levels, type SiteRequest, type Some } from './capacity.ts';
import { inputNamed, type KnownInputs, type Source, valuesOf } from './inputs.ts';
import { bisectUpwards } from './model/math.ts';
import { fitsExistingServers, type Question } from './plan.ts';
import type { Redundancy } from './redundancy.ts';

/** Values from one source. Keys: the inputs, and `copies`, `erasure`, `survive`, `servers`, `racks`, `sites`. */
export type RawInputs = Readonly<Record<string, unknown>>;

type ParsedInputs = {
  readonly known: KnownInputs;
  readonly name?: string;
  readonly redundancy?: Redundancy;
  readonly survive?: Level;
  readonly servers?: number;
  readonly racks?: number;
  readonly sites?: Some<ParsedInputs>;
};

type Sources = readonly (readonly [RawInputs, Source])[];

/** If the amount of data is not given, calculates how much the existing servers can hold. */
export function questionAbout(sources: Sources): Question {
  const withData = (bytes: number) => questionFrom([[{ data: `${bytes}B` }, 'calculated'], ...sources]);
  const { known, sites } = withData(1);
  if (known.data?.source !== 'calculated' || sites.every(({ servers }) => servers === undefined)) {
    return questionFrom(sources);
  }
  const most = bisectUpwards((bytes) => !fitsExistingServers(withData(bytes)));
  if (most < 1)
    throw new CopysetError(
      'request.invalid',
      'Nothing fits on these servers; relax --copies, --erasure, --survive or --growth',
    );
  const digits = 10 ** Math.max(0, Math.floor(Math.log10(most)) - 2);
  return withData(Math.floor(most / digits) * digits);
}

/** Later sources win. */
export function questionFrom(sources: Sources): Question {
  const parsed = sources.map(([raw, source]) => parseSource(raw, source));
  const whole = Object.assign({}, ...parsed) as ParsedInputs;
  const known = Object.assign({}, ...parsed.map((each) => each.known)) as KnownInputs;
  const { redundancy, survive } = whole;
  const [first, ...others] = whole.sites ?? unnamedSites(survive === 'site' ? 2 : 1);
  const requestOf = (site: ParsedInputs, index: number): SiteRequest => {
    const { servers = whole.servers, racks = whole.racks, name = `site ${index + 1}` } = site;
    if (servers !== undefined && racks !== undefined && racks > servers) {
      throw new CopysetError('request.invalid', `${servers} servers cannot fill ${racks} racks`);
    }
    const here = { ...known, ...site.known };
    const anyDisks = here.disksPerServer === undefined && servers === undefined;
    return { name, servers, racks, anyDisks, values: valuesOf(here) };
  };
  return {
    known: { ...known, ...first.known },
    redundancy,
    survive,
    sites: [requestOf(first, 0), ...others.map((site, index) => requestOf(site, index + 1))],
  };
}

function unnamedSites(count: number): Some<ParsedInputs> {
  return [{ known: {} }, ...Array.from({ length: count - 1 }, () => ({ known: {} }))];
}

function parseSource(raw: RawInputs, source: Source): ParsedInputs {
  const { copies, erasure, survive, servers, racks, sites, name, ...rest } = raw;
  if (copies !== undefined && erasure !== undefined)
    throw new CopysetError('request.invalid', 'Give either copies or erasure; the plan compares them anyway');
  const known = Object.entries(rest).map(([key, value]) => [inputNamed(key), { text: String(value), source }] as const);
  return {
    known: Object.fromEntries(known) as KnownInputs,
    ...(typeof name === 'string' ? { name } : {}),
    ...(copies === undefined ? {} : { redundancy: countOf(copies, 'copies', 5) }),
    ...(erasure === undefined
      ? {}
      : { redundancy: parseCode(typeof erasure === 'string' ? erasure : JSON.stringify(erasure)) }),
    ...(servers === undefined ? {} : { servers: countOf(servers, 'servers', 100_000) }),
    ...(racks === undefined ? {} : { racks: countOf(racks, 'racks', 10_000) }),
    ...(survive === undefined ? {} : { survive: levelOf(survive) }),
    ...(sites === undefined ? {} : { sites: sitesOf(sites, source) }),
  };
}

/** Parses the number of sites, or a list of sites with their own inputs. */
function sitesOf(given: unknown, source: Source): Some<ParsedInputs> {
  if (!Array.isArray(given)) return unnamedSites(countOf(given, 'sites', 10));
  const [first, ...others] = given.map((site: unknown) => parseSource(recordOf(site, 'sites'), source));
  if (first === undefined) throw new CopysetError('request.invalid', 'sites is empty; leave it out for one site');
  return [first, ...others];
}

export function recordOf(value: unknown, where: string): RawInputs {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as RawInputs;
  throw new CopysetError('request.invalid', `${where}: expected \`name: value\` pairs`);
}

function countOf(given: unknown, name: string, most: number): number {
  const count = Number(given);
  if (Number.isInteger(count) && count >= 1 && count <= most) return count;
  throw new CopysetError('request.invalid', `${name} is "${String(given)}"; it must be from 1 to ${most}`);
}

function levelOf(given: unknown): Level {
  const level = levels.find((each) => each === given);
  if (level !== undefined) return level;
  throw new CopysetError('request.invalid', `survive is "${String(given)}"; it must be one of ${levels.join(', ')}`);
}
