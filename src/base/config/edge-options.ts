/** The part of the table of options (options.ts) for edges. */
import { MiB } from '../units.ts';
import { option, optional } from './option.ts';
import { address, anyText, bytes, duration, list } from './value.ts';

export const edgeOptions = {
  edgeBuckets: { ...optional(list(anyText('BUCKET')), 'the buckets that the edge may read'), flag: 'buckets' },
  token: optional(anyText('TOKEN'), 'what `copyset edge add` has printed; the edge remembers it'),
  budget: optional(bytes(8 * MiB, 2 ** 50), 'disk space for cached blocks, such as 500GiB; the edge remembers it'),
  upstream: optional(list(address), 'addresses of the upstream, if those in the token do not work from here'),
  publicMaxAgeMs: option(
    duration(60_000, 3650 * 86_400_000),
    86_400_000,
    'how long an edge that cannot reach its upstream goes on serving anonymous requests',
  ),
  edge: optional(anyText('NAME'), 'pin the objects in this edge of the site; the members of a fleet share them'),
  machines: optional(list(anyText('NAME')), 'the members of the edge that each keep a whole copy, or `all`'),
  memberListen: optional(address, 'address at which this edge shares its cache with all that have the same token'),
  memberAddress: optional(
    address,
    'the IP address and port at which the other members reach this one, if they differ from `member-listen`',
  ),
} as const;
