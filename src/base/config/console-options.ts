/** The part of the table of options (options.ts) for the web console. */
import { option, optional } from './option.ts';
import { address, list, oneOf, path, type ValueType } from './value.ts';

/** A URL without a path, such as `https://storage.example.com`. */
const origin: ValueType<string> = {
  form: 'http[s]://HOST[:PORT]',
  read: (text) => (/^https?:\/\/[^/?#@]+\/?$/.test(text) ? URL.parse(text)?.origin : undefined),
  print: String,
};

export const consoleOptions = {
  adminListen: option(
    address,
    { host: '127.0.0.1', port: 0 },
    'address of the admin API and the web console; other machines need TLS; port 0 picks a free one',
  ),
  adminTlsCert: optional(path, 'certificate of the admin API with its chain (PEM); by default that of the S3 API'),
  adminTlsKey: optional(path, 'private key of the certificate of the admin API (PEM)'),
  allowedDirectories: option(
    list(path),
    [],
    'directories of this node in which the console and --admin-url may name volumes, targets, backups and credentials',
  ),
  console: option(oneOf('on', 'off'), 'on', 'whether admin-listen also serves the web console'),
  consoleUrl: optional(origin, 'address at which browsers reach the console, if a proxy or a port mapping is between'),
  s3Url: optional(origin, 'address at which clients reach the S3 API, for share links and examples in the console'),
} as const;
