/** The part of the table of options (options.ts) for the web console. */
import { option, optional } from './option.ts';
import { oneOf, type ValueType } from './value.ts';

/** A URL without a path, such as `https://storage.example.com`. */
const origin: ValueType<string> = {
  form: 'http[s]://HOST[:PORT]',
  read: (text) => (/^https?:\/\/[^/?#@]+\/?$/.test(text) ? URL.parse(text)?.origin : undefined),
  print: String,
};

export const consoleOptions = {
  console: option(oneOf('on', 'off'), 'on', 'whether admin-listen also serves the web console'),
  consoleUrl: optional(origin, 'address at which browsers reach the console, if a proxy or a port mapping is between'),
  s3Url: optional(origin, 'address at which clients reach the S3 API, for share links and examples in the console'),
} as const;
