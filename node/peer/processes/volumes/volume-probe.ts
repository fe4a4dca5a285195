/**
 * Looks at the directory of a volume from another process (SPEC Y61). A call on a mount that hangs cannot be cancelled, and would block
 * the event loop or one of Node's four threads for files.
 */
import { execFile } from 'node:child_process'
import type { Socket } from 'node:net'
import { obstacle } from '../../../base/os/system-errors.ts'

/** What the process has seen. With an error code, the other fields are those that it had found until then. */
export interface Sight {
  /** The path without symlinks. */
  real?: string
  /** The device and the inode. */
  identity?: string
  code?: string
}

export interface VolumeProbe {
  /** Resolves when the process has exited, which a mount that hangs may prevent even after `kill`. */
  ended: Promise<Sight | { failure: string }>
  kill(): void
}

/** It writes nothing. A network file system answers `stat` from its cache, but asks its server for `statfs`. */
const SCRIPT = `
const fs = require('node:fs')
const sight = {}
try {
  sight.real = fs.realpathSync.native(process.argv[1])
  const { dev, ino } = fs.statSync(sight.real + '/.', { bigint: true })
  sight.identity = dev + ':' + ino
  fs.statfsSync(sight.real)
  fs.accessSync(sight.real, fs.constants.W_OK | fs.constants.X_OK)
} catch (error) {
  sight.code = error.code
}
process.stdout.write(JSON.stringify(sight))
`

export function startProbe(directory: string): VolumeProbe {
  const { promise: ended, resolve } = Promise.withResolvers<Awaited<VolumeProbe['ended']>>()
  const args = ['--input-type=commonjs', '--eval', SCRIPT, directory]
  try {
    const child = execFile(process.execPath, args, { env: {}, cwd: '/' }, (error, output) =>
      resolve(error === null ? JSON.parse(output) : { failure: `the check has failed (${error.signal ?? error.code})` })
    )
    // A process that is stuck must not keep the peer from exiting.
    for (const handle of [child, child.stdin, child.stdout, child.stderr]) (handle as Socket | undefined)?.unref()
    return { ended, kill: () => void child.kill('SIGKILL') }
  } catch (error) {
    return { ended: Promise.resolve({ failure: obstacle(error) }), kill: () => undefined }
  }
}
