import { sized } from '../../support/size.ts';
import { modelLife } from './life.conformance.ts';

// The repository has 200 MiB, or 3 GiB at full size. The sample has smaller blocks, so that there are enough of them.
modelLife('a model repository survives faults', {
  size: { shards: 6, layersPerShard: 4, width: sized({ sample: 1024, full: 4096 }), adapters: 60 },
  blockBytes: sized({ sample: 1, full: 8 }) * 2 ** 20,
  maxBandwidth: `${sized({ sample: 15, full: 225 })}MB/s`,
});
