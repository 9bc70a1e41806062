/** Runs the tests of the object API with a store that is accessed through messages. */
process.env.COPYSET_TEST_STORE = 'channel';
await import('../../../src/store/object/object-store.test.ts');
await import('../../../src/store/object/uploads.test.ts');
await import('../../../src/store/object/versions.test.ts');

export {};
