/** The main program of the `upstart-peer` daemon, which `launch.ts` runs. It reads the configuration, runs one peer, and shuts down cleanly on SIGTERM. */
import { enableCompileCache } from 'node:module'
import { join } from 'node:path'
import { formatForLog, LogOutput } from '../../base/os/log-output.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { RELEASE } from '../../base/startup/package.ts'
import type { DaemonProgram } from '../../base/startup/prebuilt-programs.ts'
import type { ConfigurationSource } from '../../peer/config/configuration-watch.ts'
import { levelsOf } from '../../peer/config/log-levels.ts'
import type { Configuration, Sources } from '../../peer/config/settings.ts'
import type { StartedPeer } from '../../peer/daemon/daemon.ts'
import { ownDirectory } from '../../peer/store/data-directory.ts'
import { compiledIn } from './compile-cache.ts'
import { refuseMissingDisk } from './missing-disk.ts'
import {
  extendStop,
  logProblems,
  notifySystemd,
  refuseClients,
  type StartupStage,
  startupErrorOf,
  tolerateStreamRejections
} from './process.ts'

/** The time limit for a clean shutdown. Work that is still unfinished after it is aborted. */
const END_MS = 4_500
/** The time limit for flushing the last log lines. */
const LAST_LINES_MS = 200

/** The current startup stage, which determines the exit code if startup fails. */
let stage: StartupStage = 'configuration'
let hasStarted = false

type OnStarted = Parameters<DaemonProgram['runDaemon']>[1]

async function main(args: string[], onStarted: OnStarted): Promise<void> {
  const { readConfiguration, usage } = await import('../../peer/config/configuration-loader.ts')
  const request = await readConfiguration(args, process.env)
  if ('read' in request) for (const one of request.read?.warnings ?? []) process.stderr.write(`warning: ${one}\n`)
  switch (request.action) {
    case 'help':
      return await print(usage())
    case 'version':
      return await print(`upstart-peer ${RELEASE}, node ${process.versions.node}\n`)
    case 'print': {
      const { written } = await import('../../peer/config/configuration-file.ts')
      return await print(written(request.configuration, request.sources))
    }
    case 'write': {
      const { configuration, sources, read, target = '' } = request
      const [{ givenAsFile }, { writeWhole }] = await Promise.all([
        import('../../peer/config/configuration-file.ts'),
        import('../../base/files/whole-file.ts')
      ])
      const text = givenAsFile(configuration, sources, read, /\.json$/i.test(target))
      // The file must be readable by the peer's user even if root writes it. That is safe, because it contains only the paths
      // of keys and tickets, not their contents.
      await writeWhole(target, Buffer.from(text), 0o644)
      return await print(`${target} written\n`)
    }
    case 'peer-id': {
      const { data } = request.configuration
      refuseMissingDisk(request.configuration, request.file)
      ownDirectory(data)
      const { loadPeerKey } = await import('../../peer/keys/peer-key.ts')
      const { describeUnignored } = await import('../../peer/keys/work-tree.ts')
      const { peer } = await loadPeerKey(join(data, 'peer.key'))
      const unignored = await describeUnignored(join(data, 'peer.key'), data)
      if (unignored !== undefined) process.stderr.write(`warning: ${unignored}\n`)
      return await print(`${peer}\n`)
    }
    case 'run': {
      stage = 'host'
      const { configuration, sources, file } = request
      refuseMissingDisk(configuration, file)
      const read = async (): Promise<Configuration> =>
        ((await readConfiguration(args, process.env)) as typeof request).configuration
      return await run(configuration, sources, onStarted, file === undefined ? undefined : { file, read })
    }
  }
}

async function print(text: string): Promise<void> {
  const { StandardOutput } = await import('../../base/os/standard-output.ts')
  const output = new StandardOutput()
  process.stdout.write(text)
  process.exitCode = await output.finish('upstart-peer', 0)
}

/** Ends a shutdown that has used up its time, but lets the peer finish putting deleted files back. */
function exitAfter(rescueMs: number, log: Parameters<typeof extendStop>[2], output: LogOutput): void {
  if (rescueMs > 0) extendStop(process.env, rescueMs + END_MS, log)
  setTimeout(async () => {
    process.exitCode = 1
    log.error('the shutdown has taken too long, so the peer exits now; it recovers at its next start as after a crash')
    await output.flush(LAST_LINES_MS)
    process.exit(1)
  }, rescueMs).unref()
}

async function run(
  configuration: Configuration,
  sources: Sources,
  onStarted: OnStarted,
  source?: ConfigurationSource
): Promise<void> {
  const output = LogOutput.ofProcess()
  // By default this signal opens a debugger on loopback, which would expose the peer's key to every user of the host.
  process.on('SIGUSR1', () => output.write('upstart-peer: ignoring SIGUSR1, which would open a debugger\n'))
  // Compilation takes half of the startup time, so everything imported from here on is cached in the data directory.
  ownDirectory(configuration.data)
  enableCompileCache(compiledIn(configuration.data))
  // The sandbox is tried in another process while the rest is loaded. `openResources` awaits the same trial and reports a failure.
  const { resolveSandbox } = await import('../../peer/processes/sandbox.ts')
  void Promise.allSettled([resolveSandbox(configuration.sandbox)])
  const [{ pino }, { startConfigured }] = await Promise.all([import('pino'), import('../../platform/daemon.ts')])
  const { rest: level } = levelsOf(configuration.logLevel)!
  const log = pino({ level, base: undefined }, output)
  tolerateStreamRejections(process, (event) => log.warn({ event }, 'a stream ended while it was being closed'))
  let peer: Pick<StartedPeer, 'stopMs' | 'rescueMs' | 'close'> | undefined
  let isEnding = false
  const exit = async (code: number): Promise<void> => {
    // Set the exit code first, because the process may run out of work and exit while the flush waits for a blocked reader.
    process.exitCode = code
    const warning = code === 0 || hasStarted ? '' : await refuseClients(process.env)
    if (warning !== '') output.write(warning)
    await output.flush(LAST_LINES_MS)
    process.exit(code)
  }
  const end = (code: number): void => {
    if (isEnding) return
    isEnding = true
    const stopMs = peer?.stopMs ?? 0
    if (stopMs > 0) extendStop(process.env, stopMs + 2 * END_MS, log)
    setTimeout(() => exitAfter(peer?.rescueMs ?? 0, log, output), END_MS + stopMs).unref()
    const closed = peer?.close() ?? Promise.resolve()
    closed.then(
      () => exit(code),
      (error: unknown) => {
        log.error({ error }, 'did not shut down cleanly')
        return exit(1)
      }
    )
  }
  const failed = (error: unknown): void => {
    const { text, code } = startupErrorOf(error, 'host')
    output.write(text)
    end(code)
  }
  const checks = [() => logProblems(output.obstacle)]
  const closeOnSignals = (running: NonNullable<typeof peer>): void => {
    if (peer !== undefined) return
    peer = running
    for (const signal of ['SIGTERM', 'SIGINT'] as const)
      process.on(signal, () => {
        log.info({ signal }, 'shutting down')
        end(0)
      })
  }
  const callbacks = { failed, left: () => end(0), booting: closeOnSignals }
  const started = await startConfigured(configuration, { log, sources, source, checks, ...callbacks })
  if (isEnding) return
  started.joined.catch(failed)
  // Only a peer that starts its objects first has called `booting`.
  const hasObjects = peer !== undefined
  closeOnSignals(started)
  process.stdout.on('error', (error) =>
    log.warn({ reason: obstacle(error) }, 'cannot write the addresses of this peer to standard output')
  )
  // The first line on stdout is for programs that start a peer. All other output is logged to stderr.
  const { id, http, httpToken } = started
  process.stdout.write(`${JSON.stringify({ peer: id, addresses: started.addresses(), http, httpToken })}\n`)
  notifySystemd(process.env, `peer ${started.id}`, log)
  hasStarted = true
  onStarted(hasObjects)
}

export const runDaemon: DaemonProgram['runDaemon'] = (args, onStarted) => {
  main(args, onStarted).catch(async (error: unknown) => {
    const { text, code } = startupErrorOf(error, stage)
    const warning = await refuseClients(process.env)
    // Exit once the message has been written, or after a timeout if the reader is stuck.
    const exit = (): never => process.exit(code)
    process.stderr.on('error', exit)
    process.stderr.write(formatForLog(process.stderr.fd)(warning + text), exit)
    setTimeout(exit, LAST_LINES_MS)
  })
}
