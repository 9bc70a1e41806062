/** The part of the table of options (options.ts) for the commands that work with the repositories of a hub. */
import { option, optional } from './option.ts';
import { anyText, duration, integer, list, oneOf, switchValue } from './value.ts';

const namespaces = list(anyText('NAMESPACE'));

const day = 86_400_000;

export const hubCommandOptions = {
  expiresMs: optional(
    duration(1_000, 3650 * day),
    'the token expires after this time; by default it ends only with its key',
  ),
  repositoryBucket: { ...option(anyText('BUCKET'), 'hub', 'the bucket that holds the repositories'), flag: 'bucket' },
  keptCommits: {
    ...option(integer(0, 1_000_000), 10, 'number of newest commits to keep, besides those of branches and tags'),
    flag: 'keep',
  },
  localNamespaces: {
    ...optional(namespaces, 'namespaces whose names are never asked for upstream; each may have one `*`'),
    flag: 'local',
  },
  upstreamNamespaces: {
    ...optional(namespaces, 'namespaces that are mirrored, even if users create repositories in them'),
    flag: 'upstream',
  },
  forgottenNamespaces: {
    ...optional(namespaces, 'entries to remove, so that the repositories decide again'),
    flag: 'forget',
  },
  newNamespaces: optional(
    oneOf('allow', 'refuse'),
    'with `refuse`, users can create repositories only in local namespaces',
  ),
  export: option(switchValue, false, 'print a line for the shell that sets HF_ENDPOINT and HF_TOKEN'),
} as const;
