import { httpServerFairness } from '../http-server.conformance.ts';

httpServerFairness();
