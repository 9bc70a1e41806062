/**
 * The module `node:http`, loaded without an import statement. An import would also load the WebSocket client, which
 * accounts for a quarter of the run time of a short command. Other files should import only types from `node:http`.
 */
export const http = process.getBuiltinModule('node:http');
