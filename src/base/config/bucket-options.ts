/** The part of the table of options (options.ts) for the settings of a bucket. */
import { MiB } from '../units.ts';
import { option, optional } from './option.ts';
import { anyText, bytes, duration, integer, list, oneOf } from './value.ts';

const day = 86_400_000;

export const bucketOptions = {
  buckets: option(list(anyText('BUCKET')), [], 'buckets that the server creates at each start if they are missing'),
  copies: optional(
    integer(1, 5),
    'copies of every block (M); by default as in the store, or for `plan` as many as are safe',
  ),
  erasure: optional(anyText('K+M'), 'erasure code instead of copies: K data and M parity fragments, such as `4+2`'),
  writeQuorum: optional(integer(1, 5), 'durable copies that a write waits for (W); by default a majority'),
  bucketBlockBytes: {
    ...optional(bytes(MiB, 128 * MiB), 'block size of new objects in the bucket; by default that of the server'),
    flag: 'blockBytes',
  },
  md5Etags: optional(
    oneOf('on', 'off'),
    'whether large objects get an MD5 ETag and a default checksum; `off` is faster, but some clients need `on`',
  ),
  expireDays: optional(integer(1, 36_500), 'set a lifecycle rule that deletes all objects after this many days'),
  withinMs: optional(duration(0, 36_500 * day), 'also show what becomes due within this time'),
};
