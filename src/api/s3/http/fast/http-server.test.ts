import { httpServerConformance } from '../http-server.conformance.ts';

httpServerConformance('fast', { pipeline: 'held back' });
