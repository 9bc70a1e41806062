/**
 * `node:http`. An import statement would also load its WebSocket client, which takes a quarter of the time that a short
 * command needs. Import only types from `node:http`.
 */
export const http = process.getBuiltinModule('node:http');
