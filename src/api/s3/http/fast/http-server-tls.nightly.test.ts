import { testCertificate } from '../../../../../test/support/test-certificate.ts';
import { httpServerConformance } from '../http-server.conformance.ts';

httpServerConformance('fast', { pipeline: 'held back' }, testCertificate);
