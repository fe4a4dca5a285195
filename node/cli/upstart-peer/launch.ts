/** The entry point of the `upstart-peer` daemon. It loads `main.ts` in the fastest available way, and tunes V8 after the start. */
import { flushCompileCache } from 'node:module'
import { type DaemonProgram, loadPrebuilt } from '../../base/startup/prebuilt-programs.ts'
import { useCompiledCode } from './compile-cache.ts'

/**
 * V8 rejects cached code that was compiled with other flags, including the code of Node's own modules. The flags are therefore
 * set only after the start.
 */
function tuneForTransfers(): void {
  const { setFlagsFromString } = process.getBuiltinModule('node:v8')
  // Bundle transfers allocate many short-lived buffers. Without this flag, every 64 MB of them triggers a full garbage collection.
  setFlagsFromString('--external-memory-accounted-in-global-limit')
  // By default, a collection runs whenever buffer memory has grown by 30%, which dominates the cost of a bundle transfer.
  setFlagsFromString('--external-memory-max-growing-factor=4')
}

const args = process.argv.slice(2)
useCompiledCode(args)
const prebuilt = loadPrebuilt<DaemonProgram>('daemon')
const { runDaemon } = prebuilt?.program ?? (await import('./main.ts'))
runDaemon(args, (hasObjects) =>
  setImmediate(() => {
    // Save the compiled code now rather than at exit, because the daemon may be killed.
    prebuilt?.saveCompiled(hasObjects)
    flushCompileCache()
    tuneForTransfers()
  })
)
