import { expect, test } from 'vitest';
import { operations } from '../../../src/api/s3/operations/operations.ts';
import { memberHandlers } from '../../../src/features/edge/fleet/handlers.ts';
import { edgeMethodPrefix } from '../../../src/features/edge/site/messages.ts';
import { serveEdges } from '../../../src/features/edge/site/serve-edges.ts';
import { routes } from '../../../src/features/hub/routes.ts';
import { cases } from './cases.ts';

test('every operation of S3, the Hub and edges has a case in the test of costs', () => {
  // No handler is called, so the tables need no working parts.
  const { methods: edgeMethods, blocks } = serveEdges({ deps: { context: {} } } as never);
  const served = [
    ...operations.map(({ name }) => name),
    ...routes.flatMap(({ methods, path }) => methods.map((method) => `${method} ${path}`)),
    ...edgeMethods.map(({ name }) => name),
    edgeMethodPrefix + blocks.name,
    ...Object.keys(memberHandlers({ shared: {} } as never)).map((name) => `member ${name}`),
  ];
  expect(new Set(cases.map(({ operation }) => operation))).toEqual(new Set(served));
});
