/** The options that only an edge has. `copyset edge serve` also takes some of those of a server. */
import { option, optional, withVariable } from '../../base/config/option.ts';
import { address, anyText, bytes, duration, list } from '../../base/config/value.ts';
import { MiB } from '../../base/units.ts';
import { inTopic } from '../../contracts/options/topics.ts';

export const edgeOptions = inTopic('Edges', {
  token: withVariable(optional(anyText('TOKEN'), 'what `copyset edge add` has printed; the edge remembers it')),
  budget: withVariable(
    optional(bytes(8 * MiB, 2 ** 50), 'disk space for cached blocks, such as 500GiB; the edge remembers it'),
  ),
  upstream: withVariable(
    optional(list(address), 'addresses of the upstream, if those in the token do not work from here'),
  ),
  publicMaxAgeMs: withVariable(
    option(
      duration(60_000, 3650 * 86_400_000),
      86_400_000,
      'how long an edge that cannot reach its upstream goes on serving anonymous requests',
    ),
  ),
  memberListen: withVariable(
    optional(address, 'address at which this edge shares its cache with all that have the same token'),
  ),
  memberAddress: withVariable(
    optional(
      address,
      'the IP address and port at which the other members reach this one, if they differ from `member-listen`',
    ),
  ),
});
