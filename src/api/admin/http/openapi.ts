/**
 * Generates the OpenAPI 3.1 document of the admin API from the table of operations. `npm run docs` derives the schemas
 * of the results from the types in contract.ts.
 */
import { toJsonSchema } from '@valibot/to-json-schema';
import { errorCodes } from '../../../base/errors.ts';
import { inputSchema } from '../../../contracts/admin/input.ts';
import { type OperationName, operationNames, operationOf } from '../../../contracts/admin/operations.ts';
import { maxInputBytes, pathPrefix } from '../../../contracts/admin/wire.ts';
import generated from './generated/results.json' with { type: 'json' };

const errorReference = { $ref: '#/components/schemas/Error' };

const schemas = {
  ...generated.schemas,
  Error: {
    type: 'object',
    required: ['code', 'message', 'details'],
    properties: {
      code: { type: 'string', enum: Object.keys(errorCodes) },
      message: { type: 'string' },
      details: { type: 'object', properties: { field: { type: 'string' }, action: { type: 'string' } } },
    },
  },
};

const failures = {
  400: 'The input is not valid, or the store refuses the change. `details.field` names a malformed field.',
  403: 'The signature is missing or wrong, or the policy of the key does not allow the call.',
  404: 'Something that the input names does not exist.',
  413: `The input is larger than ${maxInputBytes} bytes.`,
  '5XX': 'The call has failed. After status 503, it can be repeated later.',
};

const accessKey = {
  type: 'apiKey',
  in: 'header',
  name: 'Authorization',
  description: 'AWS Signature Version 4 for the service `s3`, with the SHA-256 of the body in `x-amz-content-sha256`.',
  'x-amazon-apigateway-authtype': 'awsSigv4',
};

export function openApiDocument(): object {
  const schema = { type: 'object', required: ['error'], properties: { error: errorReference } };
  const responses = Object.entries(failures).map(([status, description]) => [
    status,
    { description, content: { 'application/json': { schema } } },
  ]);
  return {
    openapi: '3.1.0',
    info: { title: 'Copyset admin API', version: '1' },
    security: [{ accessKey: [] }],
    paths: Object.fromEntries(operationNames.map((name) => [pathPrefix + name, { post: describe(name) }])),
    components: { schemas, responses: Object.fromEntries(responses), securitySchemes: { accessKey } },
  };
}

function describe(name: OperationName): object {
  const { summary, reply, changes, needsAdministrator = false } = operationOf(name);
  const { $schema: _, ...schema } = toJsonSchema(inputSchema(name), {
    target: 'draft-2020-12',
    ignoreActions: ['check'],
  });
  // If an operation is missing here, run `npm run docs`.
  const result: object = generated.results[name];
  const success =
    reply === 'value'
      ? { description: 'The result.', content: { 'application/json': { schema: result } } }
      : {
          description: 'A stream with one JSON value on each line.',
          content: { 'application/x-ndjson': { schema: lineOf(result) } },
        };
  const failed = Object.keys(failures).map((status) => [status, { $ref: `#/components/responses/${status}` }]);
  return {
    operationId: name,
    summary,
    'x-action': `admin:${name}`,
    'x-read-only': !changes,
    'x-needs-administrator': needsAdministrator,
    requestBody: { required: true, content: { 'application/json': { schema } } },
    responses: { 200: success, ...Object.fromEntries(failed) },
  };
}

function lineOf(value: object): object {
  return {
    description: 'One line of a stream. A stream whose last line has neither `end` nor `error` was interrupted.',
    oneOf: [
      { type: 'object', required: ['value'], properties: { value } },
      { type: 'object', required: ['end'], properties: { end: { const: true } } },
      { type: 'object', required: ['error'], properties: { error: errorReference } },
    ],
  };
}
