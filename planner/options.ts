/** The options of `copyset plan`. */
import { option, optional } from '../src/base/config/option.ts';
import { anyText, integer, list, oneOf, path, switchValue } from '../src/base/config/value.ts';
import { inTopic } from '../src/contracts/options/topics.ts';

export const planOptions = inTopic('Capacity planning', {
  data: optional(anyText('SIZE'), 'data to plan for, without replicas: `3PB`'),
  growth: optional(anyText('RATE'), 'how fast the data grows: `2TB/day` or `30%/year`'),
  disk: optional(anyText('SIZE'), 'size of a disk: `20TB`'),
  disksPerServer: optional(integer(1, 1_000), 'disks in a server'),
  servers: optional(integer(1, 100_000), 'existing servers at each site'),
  racks: optional(integer(1, 10_000), 'existing racks at each site'),
  survive: optional(
    oneOf('disk', 'server', 'rack', 'site'),
    'largest failure after which all copies can be restored; by default the largest part of a site',
  ),
  set: option(list(anyText('NAME=VALUE')), [], 'other inputs of the planner; `plan --details` lists them'),
  live: option(switchValue, false, 'use the disks, data and latencies of the running store'),
  out: optional(path, 'directory for plots, created if missing'),
});
