import { modelLife } from './life.conformance.ts';

// 200 MiB: a fifteenth of the long test, with smaller blocks so that there are as many.
modelLife('a model repository of 200 MiB', {
  size: { shards: 6, layersPerShard: 4, width: 1024, adapters: 60 },
  blockBytes: 2 ** 20,
  maxBandwidth: '15MB/s',
  timeoutMs: 600_000,
});
