/** The part of the table of options (options.ts) for metrics and logs. */
import { option, optional } from './option.ts';
import { address, oneOf, path } from './value.ts';

export const monitoringOptions = {
  metricsListen: option(
    address,
    { host: '127.0.0.1', port: 0 },
    'address of /metrics, /healthz and /readyz; port 0 picks a free one, and `serve` uses 9101',
  ),
  logLevel: option(
    oneOf('debug', 'info', 'warn', 'error'),
    'warn',
    'lowest level to log; the log is written to stderr as JSON lines',
  ),
  auditWrites: option(oneOf('on', 'off'), 'off', 'also record writes and deletes of objects in the audit log'),
  report: optional(path, 'for `doctor`: write a bug report to this new file, without secrets or names of objects'),
  reportLog: optional(path, "for `doctor --report`: a file with the server's log, which the report summarizes"),
};
