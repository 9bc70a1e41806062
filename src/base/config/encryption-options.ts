/** The part of the table of options (options.ts) for encryption at rest. */
import { option, optional } from './option.ts';
import { path, switchValue, type ValueType } from './value.ts';

/** `status` shows the URL, so it must not contain a password. */
const transitUrl: ValueType<string> = {
  form: 'URL',
  advice: 'write the URL of the transit engine, such as https://vault.example.com:8200/v1/transit',
  read: (text) => (/^https?:\/\/[^/@?#\s]+\/v1\/[^@?#\s]+$/.test(text) && URL.canParse(text) ? text : undefined),
  print: String,
};

export const encryptionOptions = {
  masterKeyFile: optional(
    path,
    'file with the master key that encrypts objects; by default `master-key` in `dir`, which only `dev` creates',
  ),
  kmsUrl: optional(transitUrl, 'transit engine of Vault or OpenBao that has the named keys for SSE-KMS'),
  kmsTokenFile: optional(path, 'file with the token for `kms-url`; it is read again for every call'),
  prepare: option(switchValue, false, 'only add the next key, so that all machines can get it before any uses it'),
} as const;
