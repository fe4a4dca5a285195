/**
 * The parts of `node:http` that hosted processes use. Importing that module also loads its WebSocket client, which takes a quarter
 * of the start of such a process.
 */
export const { createServer, request, STATUS_CODES } = process.getBuiltinModule('node:http')
