/** The options of the process as a whole. */
import { isIP } from 'node:net';
import {
  address,
  anyText,
  duration,
  hostName,
  integer,
  list,
  oneOf,
  orAuto,
  type ValueType,
} from '../../base/config/value.ts';
import { scoped } from '../../contracts/options/scope.ts';
import { sharedOptions } from '../../contracts/options/shared.ts';
import { inTopic } from '../../contracts/options/topics.ts';
import { balancerWeight, defaultBalancerWeight } from '../../contracts/options/values.ts';

const host: ValueType<string> = {
  form: 'HOST',
  read: (text) => (isIP(text) === 0 ? hostName.read(text) : text),
  print: String,
};

export const processOptions = {
  ...inTopic('General', {
    dir: sharedOptions.dir,
  }),
  ...inTopic('S3 API', {
    threads: scoped('machine').option(
      orAuto(integer(0, 64)),
      'auto',
      'data threads for the S3 API and block transfers; 0 uses the main thread, `auto` depends on the number of cores',
    ),
    drainTimeoutMs: scoped('preset').option(
      duration(0, 3_600_000),
      20_000,
      'how long running requests may take to finish after the server was told to stop; new requests are refused',
    ),
  }),
  ...inTopic('Load balancers', {
    balancerWeight: scoped('machine').option(
      balancerWeight,
      defaultBalancerWeight,
      'share of the requests that `copyset balancer` gives this node, relative to the others',
    ),
    balancerHost: scoped('machine').optional(
      host,
      'where load balancers reach this node if it listens at 0.0.0.0; by default where other nodes do',
    ),
  }),
  ...inTopic('Metrics and logs', {
    metricsListen: scoped('machine').option(
      address,
      { host: '127.0.0.1', port: 0 },
      'address of /metrics, /healthz and /readyz; port 0 picks a free one, and `serve` uses 9101',
    ),
    logLevel: scoped('machine').option(
      oneOf('debug', 'info', 'warn', 'error'),
      'warn',
      'lowest level to log; the log is written to stderr as JSON lines',
    ),
    auditWrites: scoped('site').option(
      oneOf('on', 'off'),
      'off',
      'also record writes and deletes of objects in the audit log',
    ),
  }),
  ...inTopic('Machine learning', {
    machine: scoped('machine').optional(
      anyText('NAME'),
      'name under which schedulers know this machine; by default the node name, or for an edge the host name',
    ),
  }),
  ...inTopic('Buckets', {
    buckets: scoped('machine').option(
      list(anyText('BUCKET')),
      [],
      'buckets that the server creates at each start if they are missing',
    ),
  }),
};
