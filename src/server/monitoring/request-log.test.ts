import { expect, test } from 'vitest';
import type { RequestRecord } from '../../api/s3/http/request-record.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { createLog } from '../../base/observe/log.ts';
import { logRequest } from './request-log.ts';

const clock = { ...systemClock, wallMs: () => 0 };

const record: RequestRecord = {
  requestId: 'R1',
  method: 'PUT',
  path: '/bucket/key',
  remoteAddress: '10.0.0.9',
  accessKeyId: 'AKID',
  action: 's3:PutObject',
  operation: undefined,
  status: 403,
  error: new CopysetError('access.denied', 'The signature does not match'),
  code: 'SignatureDoesNotMatch',
  receivedBytes: 0,
  sentBytes: 0,
  durationMs: 1.23456,
  firstByteMs: 1.2,
};

test('a log line has the id that the client received, and no field twice', () => {
  const lines: string[] = [];
  const log = createLog({ level: 'debug', clock, write: (line) => lines.push(line) });
  logRequest(log, { ...record, operation: 'GetObject', status: 500 });
  logRequest(log, { ...record, operation: 'GetObject', status: 200, error: undefined, code: undefined });
  expect(lines.map((line) => JSON.parse(line) as unknown)).toMatchObject([
    { level: 'warn', request_id: 'R1', status: 500, durationMs: 1.235, error: { code: 'access.denied' } },
    { level: 'debug', request_id: 'R1', status: 200 },
  ]);
  expect(lines.join()).not.toContain('requestId');
});
