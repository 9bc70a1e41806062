/** Measures the catalog, the volumes and the bytes that the threads move. */

import type { Clock } from '../../base/clock.ts';
import { toCopysetError } from '../../base/errors.ts';
import { type CounterSeries, fineLatencyBounds, type Metrics } from '../../base/observe/metrics/metrics.ts';
import { type Kv, withCommit } from '../kv/kv.ts';
import type { ObjectContext } from '../object/context.ts';
import type { PageCache } from '../volume/page-cache.ts';
import type { Volume } from '../volume/volume.ts';
import { wrapVolume } from '../volume/wrap-volume.ts';

/** Measures the duration of commits. No write can be faster than its commit. */
export function meteredKv(kv: Kv, metrics: Metrics, clock: Clock): Kv {
  const help = 'Seconds until a commit is durable in most journals.';
  const seconds = metrics.histogram('copyset_catalog_commit_seconds', help, fineLatencyBounds).with({});
  return withCommit(kv, async (commit, options) => {
    const startedMs = clock.monotonicMs();
    const result = await kv.commit(commit, options);
    if (result.committed) seconds.observe((clock.monotonicMs() - startedMs) / 1000);
    return result;
  });
}

/** Returns a wrapper for volumes. All volumes use the same metrics, with the volume's id as a label. */
export function volumeMeter(metrics: Metrics, clock: Clock): (volume: Volume) => Volume {
  const writes = metrics.histogram(
    'copyset_volume_write_seconds',
    'Seconds until a written block is durable.',
    fineLatencyBounds,
  );
  const reads = metrics.histogram(
    'copyset_volume_read_seconds',
    'Seconds per read of a block or a part of it.',
    fineLatencyBounds,
  );
  const errors = metrics.counter('copyset_volume_errors_total', 'Failed calls, by error code.');
  const fileRange = metrics.counter('copyset_volume_lent_bytes_total', 'Bytes sent directly from the page cache.');
  const readNow = metrics.counter(
    'copyset_volume_read_at_once_bytes_total',
    'Bytes that were read synchronously from the page cache.',
  );
  return (volume) => {
    const labels = { volume: volume.id };
    const [writeSeconds, readSeconds] = [writes.with(labels), reads.with(labels)];
    const countError = (error: unknown): never => {
      const { code } = toCopysetError(error);
      if (code !== 'request.aborted') errors.add(1, { ...labels, code });
      throw error;
    };
    const { pageCache } = volume;
    return wrapVolume(volume, {
      put: async (block, options) => {
        const startedMs = clock.monotonicMs();
        try {
          const result = await volume.put(block, options);
          if (result === 'stored') writeSeconds.observe((clock.monotonicMs() - startedMs) / 1000);
          return result;
        } catch (error) {
          return countError(error);
        }
      },
      read: async (address, range, options) => {
        const startedMs = clock.monotonicMs();
        const bytes = await volume.read(address, range, options).catch(countError);
        readSeconds.observe((clock.monotonicMs() - startedMs) / 1000);
        return bytes;
      },
      pageCache: pageCache && {
        ...meteredPageCache(pageCache, fileRange.with(labels), readNow.with(labels)),
        load: async (address, range, options) => {
          const startedMs = clock.monotonicMs();
          const isLoaded = (await pageCache.load?.(address, range, options).catch(countError)) === true;
          if (isLoaded) readSeconds.observe((clock.monotonicMs() - startedMs) / 1000);
          return isLoaded;
        },
      },
    });
  };
}

function meteredPageCache(cache: PageCache, fileRangeBytes: CounterSeries, readBytes: CounterSeries): PageCache {
  return {
    placeOf: (address) => cache.placeOf(address),
    fileRange: (address, range, use) => {
      const fileRange = cache.fileRange(address, range);
      if (fileRange !== undefined) (use?.isCopied ? readBytes : fileRangeBytes).add(fileRange.span.bytes);
      return fileRange;
    },
    readNow: (address, from, into) => {
      const isRead = cache.readNow(address, from, into);
      if (isRead) readBytes.add(into.byteLength);
      return isRead;
    },
  };
}

export function fillCounter(metrics: Metrics): ObjectContext['countFilled'] {
  const counter = metrics.counter(
    'copyset_filled_bytes_total',
    'Bytes of bodies that were put into blocks, by the kind of thread that did so: `main` or `data`.',
  );
  const series = { main: counter.with({ thread: 'main' }), data: counter.with({ thread: 'data' }) };
  return (thread, bytes) => series[thread].add(bytes);
}

export function lentCounter(metrics: Metrics): ObjectContext['countLent'] {
  const counter = metrics.counter(
    'copyset_download_bytes_total',
    'Stored bytes that were read for downloads and copies, by the kind of thread that did so and by their source.',
  );
  return (thread, source, bytes) => counter.add(bytes, { thread, source });
}
