import { httpServerConformance } from '../http-server.conformance.ts';

httpServerConformance();
