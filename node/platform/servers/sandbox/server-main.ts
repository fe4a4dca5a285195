/**
 * The entry point of the hosted process that runs a server (SPEC X2). It executes the daemon's requests and exits when its pipe
 * to the daemon closes.
 */
import { flushCompileCache } from 'node:module'
import { Socket } from 'node:net'
import type { HookName, ServerProgram } from '../../../../src/upgrade/server-recipe.ts'
import { namingFullDisk } from '../../../base/os/system-errors.ts'
import { IpcChannel } from '../../../peer/process-protocol/ipc.ts'
import type { HookFacts } from './hook.ts'
import type { StagedFiles } from './server-files.ts'
import {
  type NextStart,
  readUnitModule,
  type ServerPlan,
  ServerRuntime,
  type StartVariables
} from './server-runtime.ts'

/** The file descriptor of the pipe to the daemon. */
const PIPE = 3

const [maxFrameBytes, maxQueuedBytes] = process.argv.slice(2).map(Number) as [number, number]
let server: ServerRuntime
let launched: Promise<unknown> | undefined

const conversation: IpcChannel = new IpcChannel(new Socket({ fd: PIPE, readable: true, writable: true }), {
  maxFrameBytes,
  maxQueuedBytes,
  closed: () => process.exit(0),
  lost: (kind, _, reason) => new Error(`${kind}: ${reason}`),
  handlers: {
    compile: () => flushCompileCache(),
    load: async ([plan]: [ServerPlan]) => {
      if (plan.isOfUnit === true) return await readUnitModule(plan).catch(namingFullDisk)
      server = await ServerRuntime.load(plan, {
        log: conversation.log,
        exited: (reason, isKilled) => {
          conversation.log.flush()
          conversation.notify('exited', reason, isKilled)
        }
      })
      flushCompileCache()
      return server.facts
    },
    stage: () => server.stage().catch(namingFullDisk),
    verify: ([start]: [NextStart]) => server.verify(start).catch(namingFullDisk),
    inspect: ([staged]: [StagedFiles | null]) => server.inspect(staged ?? undefined).catch(namingFullDisk),
    install: () => server.install().catch(namingFullDisk),
    launch: ([mark]: [string | null]) => {
      launched = server.launch(mark).catch(namingFullDisk)
      return launched
    },
    run: ([name, running, facts]: [HookName, StartVariables | null, HookFacts]) => server.run(name, running, facts),
    recipe: () => server.recipe,
    switch: ([version, recipe]: [number, ServerProgram]) => server.switchTo(version, recipe),
    pid: () => server.pid,
    reload: () => server.reload(),
    stop: async () => {
      // Wait for a launch in progress, so that the server gets its stop signal. A failed launch is reported by the `launch`
      // request.
      await Promise.allSettled([launched])
      return await server.stop()
    }
  }
})
