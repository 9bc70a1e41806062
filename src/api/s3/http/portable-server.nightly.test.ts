/** The tests of fairness are slow, so only portable-server-tls.nightly.test.ts runs them for this server. */
import { httpServerConformance } from './http-server.conformance.ts';

httpServerConformance('portable', { pipeline: 'cut' });
