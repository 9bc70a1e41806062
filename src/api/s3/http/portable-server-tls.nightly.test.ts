import { testCertificate } from '../../../../test/support/test-certificate.ts';
import { httpServerConformance } from './http-server.conformance.ts';

httpServerConformance('portable', { pipeline: 'cut' }, testCertificate);
