import { sized } from '../../support/size.ts';
import { overloadConformance } from './overload.conformance.ts';

overloadConformance({
  loadMs: sized({ sample: 1_500, full: 15_000 }),
  idleConnections: sized({ sample: 400, full: 2_000 }),
  slowConnections: sized({ sample: 50, full: 200 }),
  largeBodies: sized({ sample: 16, full: 64 }),
  streams: sized({ sample: 16, full: 64 }),
  streamMiB: sized({ sample: 24, full: 64 }),
});
