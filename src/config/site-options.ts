/** The part of the table of options (options.ts) for the commands that connect sites and replicate buckets. */
import { option, optional } from './option.ts';
import { list, nodeName, switchValue } from './value.ts';

export const siteOptions = {
  as: optional(nodeName, 'name of this site, if it founds the group; by default `main`'),
  replace: option(switchValue, false, 'let the new site replace the site of that name, which was rebuilt or lost'),
  siteNames: {
    ...optional(list(nodeName), 'the sites that have the bucket; this site is its home, and need not be named'),
    flag: 'sites',
  },
  stop: option(switchValue, false, 'end the replication; every site keeps its copy as an independent bucket'),
} as const;
