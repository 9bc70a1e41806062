/** Runs the tests with malformed requests on a server with data threads. */

process.env.COPYSET_THREADS = '2';
await import('../../api/s3/wire/wire.ci.test.ts');

export {};
