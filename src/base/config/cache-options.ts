/** The part of the table of options (options.ts) for memory and caches. */
import { MiB } from '../units.ts';
import { option, optional } from './option.ts';
import { anyText, bytes, cacheUrls, duration, list, oneOf, switchValue } from './value.ts';

const day = 86_400_000;

export const cacheOptions = {
  memoryBytes: option(
    bytes(64 * MiB, 2 ** 40),
    512 * MiB,
    'memory limit for request bodies and blocks, including the memory cache',
  ),
  readAhead: option(
    oneOf('on', 'off'),
    'on',
    'prefetch data for clients that read ranges in order or load safetensors files',
  ),
  cache: option(
    cacheUrls,
    [],
    'cache tiers in Redis or Memcached in front of the volumes, in the order in which they are asked',
  ),
  hosts: option(
    list(anyText('URL')),
    [],
    'the S3 endpoints of several nodes, such as `http://node1:9000`, which are tried in turn',
  ),
  ttlMs: optional(
    duration(1_000, 365 * day),
    'how long to keep the value; by default until a lifecycle rule deletes it',
  ),
  pin: option(switchValue, false, 'store the objects in the cache tiers without expiry; Redis then never evicts them'),
  check: option(switchValue, false, 'only show how much of the objects each cache tier has'),
  evict: option(switchValue, false, 'remove the objects from the cache tiers'),
};
