/**
 * The log: one JSON object per line. A message is a fixed sentence and variable data goes into fields, so that lines
 * can be grouped. Never log secrets or object data.
 */
import type { Clock } from '../clock.ts';
import { isCopysetError } from '../errors.ts';
import { jsonLine } from '../text/json-line.ts';
import { withoutPasswords } from '../text/without-passwords.ts';

export const logLevels = ['debug', 'info', 'warn', 'error'] as const;
export type LogLevel = (typeof logLevels)[number];

/**
 * The field `error` may hold any thrown value. A CopysetError is logged with its code, other errors with a stack trace.
 */
export type LogFields = Readonly<Record<string, unknown>>;

export type Log = {
  /** Check this flag before computing expensive fields for `debug`. */
  readonly isDebugEnabled: boolean;
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  /** Reports a problem that is being handled automatically. */
  warn(message: string, fields?: LogFields): void;
  /** Reports that data was lost, or that an operator must act. */
  error(message: string, fields?: LogFields): void;
  /** A log that adds these fields to each line. */
  with(fields: LogFields): Log;
};

export type LogOptions = {
  readonly level: LogLevel;
  readonly clock: Clock;
  /** Receives a line without the newline. */
  readonly write: (line: string) => void;
};

export function createLog(options: LogOptions, fields: LogFields = {}): Log {
  const threshold = logLevels.indexOf(options.level);
  const at =
    (level: LogLevel) =>
    (message: string, own: LogFields = {}) => {
      if (logLevels.indexOf(level) < threshold) return;
      const time = new Date(options.clock.wallMs()).toISOString();
      options.write(jsonLine({ time, level, message, ...fields, ...own }, toJson));
    };
  return {
    isDebugEnabled: threshold <= logLevels.indexOf('debug'),
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    with: (own) => createLog(options, { ...fields, ...own }),
  };
}

export const silentLog: Log = {
  isDebugEnabled: false,
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  with: () => silentLog,
};

function toJson(_: string, value: unknown): unknown {
  if (typeof value === 'bigint') return value.toString();
  if (typeof value === 'string') return withoutPasswords(value);
  return value instanceof Error ? describe(value) : value;
}

function describe(error: Error): LogFields {
  const cause = error.cause === undefined ? {} : { cause: error.cause };
  if (isCopysetError(error) && error.kind !== 'bug') {
    const { code, message, details } = error;
    return { code, message, ...details, ...cause };
  }
  return { name: error.name, message: error.message, stack: error.stack, ...cause };
}
