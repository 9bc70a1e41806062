import { testCertificate } from '../../../../../test/support/test-certificate.ts';
import { httpServerConformance, httpServerFairness } from '../http-server.conformance.ts';

httpServerConformance(testCertificate);
httpServerFairness(testCertificate);
