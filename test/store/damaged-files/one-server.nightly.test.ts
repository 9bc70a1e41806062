import { sized } from '../../support/size.ts';
import { sweep } from './sweep.ts';

await sweep('one server', sized({ sample: 1, full: 5 }));
