/**
 * Counts and times the S3 requests, by operation and result, and reads the CPU time, memory and open files of this
 * process.
 */
import { readdir, readFile } from 'node:fs/promises';
import type { RequestRecord } from '../../api/s3/http/request-record.ts';
import { latencyBounds, type Metrics } from '../../base/observe/metrics/metrics.ts';

/** The operations that count as object reads and writes in the planner's metric. Uploads of parts do not count. */
const objectRequests: Readonly<Record<string, string>> = {
  GetObject: 'get',
  PutObject: 'put',
  PostObject: 'put',
  CompleteMultipartUpload: 'put',
};

export function requestMetrics(metrics: Metrics): (record: RequestRecord) => void {
  const requests = metrics.counter(
    'copyset_s3_requests_total',
    'Requests by operation and status; 0 if the client disconnected.',
  );
  const seconds = metrics.histogram(
    'copyset_s3_request_duration_seconds',
    'Seconds from the request head to the end of the response.',
    latencyBounds,
  );
  const ttfb = metrics.histogram(
    'copyset_s3_ttfb_seconds',
    'Seconds from the request head to the first byte of the response.',
    latencyBounds,
  );
  const received = metrics.counter('copyset_s3_received_bytes_total', 'Received bytes of request bodies.');
  const sent = metrics.counter('copyset_s3_sent_bytes_total', 'Sent bytes of response bodies.');
  const objects = metrics.counter('copyset_requests_total', 'Successful reads and writes of objects.');
  const forwarded = metrics.counter('copyset_s3_forwarded_total', 'Requests that were forwarded to a home site.');
  const seriesOf = (operation: string, status: number) => {
    const labels = { op: operation };
    const op = (status >= 200 && status < 300) || status === 303 ? objectRequests[operation] : undefined;
    return {
      requests: requests.with({ ...labels, code: String(status) }),
      received: received.with(labels),
      sent: sent.with(labels),
      seconds: seconds.with(labels),
      ttfb: ttfb.with(labels),
      objects: op === undefined ? undefined : objects.with({ op }),
    };
  };
  const known = new Map<string, Map<number, ReturnType<typeof seriesOf>>>();
  return ({ operation = 'refused', status, durationMs, firstByteMs, receivedBytes, sentBytes, forwardedTo }) => {
    const byStatus = known.getOrInsertComputed(operation, () => new Map());
    const series = byStatus.getOrInsertComputed(status, () => seriesOf(operation, status));
    series.requests.add();
    series.received.add(receivedBytes);
    series.sent.add(sentBytes);
    series.seconds.observe(durationMs / 1000);
    if (firstByteMs !== undefined) series.ttfb.observe(firstByteMs / 1000);
    if (forwardedTo === undefined) series.objects?.add();
    else forwarded.with({ peer: forwardedTo, code: String(status) }).add();
  };
}

/**
 * Defines the process metrics under their standard Prometheus names. Call the returned function before each scrape to
 * update the values.
 */
export function processMetrics(metrics: Metrics): () => Promise<void> {
  const cpu = metrics.counter('process_cpu_seconds_total', 'CPU time in seconds, of all threads.');
  const memory = metrics.gauge('process_resident_memory_bytes', 'Resident memory in bytes.');
  const openFiles = metrics.gauge('process_open_fds', 'Open file descriptors, including connections.');
  const startTime = metrics.gauge('process_start_time_seconds', 'Unix time at which the process started.');
  startTime.set(Math.round(performance.timeOrigin) / 1000);
  const maxFiles = metrics.gauge('process_max_fds', 'Limit for open file descriptors.');
  let countedSeconds = 0;
  return async () => {
    const { user, system } = process.cpuUsage();
    const seconds = (user + system) / 1e6;
    cpu.add(seconds - countedSeconds);
    countedSeconds = seconds;
    memory.set(process.memoryUsage.rss());
    openFiles.set((await readdir('/dev/fd')).length);
    const limit = await openFilesLimit();
    if (limit !== undefined) maxFiles.set(limit);
  };
}

/** The soft limit for open files. Undefined on systems without /proc. */
export async function openFilesLimit(): Promise<number | undefined> {
  const limits = await readFile('/proc/self/limits', 'utf8').catch(() => '');
  const [, soft] = /^Max open files\s+(\d+)/m.exec(limits) ?? [];
  return soft === undefined ? undefined : Number(soft);
}
