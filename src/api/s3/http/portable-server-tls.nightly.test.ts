import { testCertificate } from '../../../../test/support/test-certificate.ts';
import { httpServerConformance, httpServerFairness } from './http-server.conformance.ts';

httpServerConformance('portable', { pipeline: 'cut' }, testCertificate);
httpServerFairness('portable', testCertificate);
