/** Runs the tests with malformed requests on the portable HTTP server. */
process.env.COPYSET_S3_FRONT = 'portable';
await import('./wire.ci.test.ts');

export {};
