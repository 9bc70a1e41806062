/** Runs the tests of the HTTP server in a data thread, where it must also be able to use Node's private interfaces. */
process.env.COPYSET_TEST_DATA_THREADS = 'on';
await import('../../../src/api/s3/http/socket/http-server.test.ts');

export {};
