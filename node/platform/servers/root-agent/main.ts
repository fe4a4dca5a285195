/**
 * The entry point of the agent, the only program of upstart-peer that runs as root on behalf of a peer (SPEC X31). systemd starts one
 * agent for each connection to `upstart-agent.socket`, and passes the connection as stdin.
 *
 * The files in this folder import only each other and Node's own modules, so the folder is all there is to audit. The agent does
 * not use the compile cache, and reads no file that the peer's user can write.
 */
import { Socket } from 'node:net'
import { serve } from './agent.ts'
import { HOST } from './system.ts'

process.umask(0o022)
await serve(new Socket({ fd: 0, readable: true, writable: true }), HOST)
process.exit(0)
