/**
 * Entry point of a hosted process (SPEC H4). The compile cache saves most of the startup time, so it is enabled
 * before anything else is imported. This file is plain JavaScript, because reading TypeScript before the cache is enabled
 * would load Node's type stripper, which takes as long as the rest of the startup.
 */
import { enableCompileCache } from 'node:module'
import { start } from './start.js'

enableCompileCache(process.argv[4])
start(
  'a hosted process',
  process.argv[6] === 'server' ? 'platform/servers/sandbox/server-main' : 'platform/hosted-process'
)
