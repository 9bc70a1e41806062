/** The part of the table of options (options.ts) for running jobs near their data. */
import { option, optional } from './option.ts';
import { address, anyText, path } from './value.ts';

export const schedulingOptions = {
  machine: optional(
    anyText('NAME'),
    'name under which schedulers know this machine; by default the node name, or for an edge the host name',
  ),
  workers: optional(
    anyText('COUNT|FILE'),
    'number of workers, or a YAML or JSON file that lists each with its name, weight, machine and zone',
  ),
  previous: optional(path, 'an earlier output of this command; as few files as possible get another worker'),
  extenderListen: option(address, { host: '127.0.0.1', port: 9300 }, 'address at which kube-scheduler calls'),
  zoneLabel: option(anyText('LABEL'), 'topology.kubernetes.io/zone', 'label of Kubernetes nodes that names their zone'),
} as const;
