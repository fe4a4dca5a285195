/**
 * The entry point of the hook runner (SPEC X32). An agent replaces itself with this program after it has given up root for good, so
 * the commands of a bundle never pass through a privileged process. The connection to the peer is stdin.
 */
import { Socket } from 'node:net'
import { serveHooks } from './hook-runner.ts'

if (process.getuid!() === 0) throw new Error('hooks never run as root')
await serveHooks(new Socket({ fd: 0, readable: true, writable: true }), Number(process.argv[2]))
process.exit(0)
