import { sweep } from './sweep.ts';

await sweep('one server');
