/**
 * Entry point of a hosted process (SPEC H4). The cache of compiled code saves most of the time that the process needs
 * before it can take over from another; it must be on before anything else is imported. Plain JavaScript: a source with
 * types, read before the cache is on, would load node's remover of types, which takes as long as all the rest.
 */
import { enableCompileCache } from 'node:module'
import { start } from './start.js'

enableCompileCache(process.argv[4])
start('a hosted process', process.argv[6] === 'server' ? 'runtime/server/server-main' : 'runtime/hosted-main')
