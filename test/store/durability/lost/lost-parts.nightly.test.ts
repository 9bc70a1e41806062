import { sized } from '../../../support/size.ts';
import { lostParts } from './lost-parts.conformance.ts';

lostParts('parts of a store are lost under load', {
  rounds: sized({ sample: 1, full: 10 }),
  writes: sized({ sample: 25, full: 200 }),
});
