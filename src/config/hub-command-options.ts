/** The part of the table of options (options.ts) for the commands that work with the repositories of a hub. */
import { option } from './option.ts';
import { anyText, integer, switchValue } from './value.ts';

export const hubCommandOptions = {
  repositoryBucket: { ...option(anyText('BUCKET'), 'hub', 'the bucket that holds the repositories'), flag: 'bucket' },
  keptCommits: {
    ...option(integer(0, 1_000_000), 10, 'number of newest commits to keep, besides those of branches and tags'),
    flag: 'keep',
  },
  export: option(switchValue, false, 'print a line for the shell that sets HF_ENDPOINT and HF_TOKEN'),
} as const;
