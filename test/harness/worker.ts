/**
 * A module in a process of its own: the functions that it exports are called from here, and answer with promises.
 *
 *     const worker = new Worker<typeof import('./echo.ts')>(new URL('./echo.ts', import.meta.url))
 *     await worker.call.echo('x')
 *
 * The process ends with its parent, after the module's own `close`, if it exports one.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'

type Remote<Module> = {
  [Name in keyof Module]: Module[Name] extends (...args: infer Args) => infer Result
    ? (...args: Args) => Promise<Awaited<Result>>
    : never
}
interface Question {
  id: number
  name: string
  args: unknown[]
}
interface Answer {
  id: number
  result?: unknown
  error?: Error
}

export interface WorkerInit {
  /** Node flags in addition to the flags of this process. */
  flags?: readonly string[]
  /** A prefix for the command, for example to run it in a network namespace. */
  inside?: readonly string[]
  environment?: NodeJS.ProcessEnv
}

export class Worker<Module extends object> {
  readonly process: ChildProcess
  readonly call: Remote<Module>
  readonly #waiting = new Map<number, PromiseWithResolvers<unknown>>()
  #last = 0

  constructor(module: URL, { flags = [], inside = [], environment = {} }: WorkerInit = {}) {
    const node = [process.execPath, ...process.execArgv, ...flags, import.meta.filename, module.href]
    const [command, ...args] = [...inside, ...node]
    this.process = spawn(command!, args, {
      serialization: 'advanced',
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      env: { ...process.env, ...environment }
    })
    this.process.on('message', ({ id, result, error }: Answer) => {
      const waiting = this.#waiting.get(id)!
      this.#waiting.delete(id)
      if (error === undefined) waiting.resolve(result)
      else waiting.reject(error)
    })
    this.process.on('exit', (code, signal) => {
      const reason = new Error(`the process of ${module.pathname} ended (${signal ?? `exit code ${code}`})`)
      for (const { reject } of this.#waiting.values()) reject(reason)
    })
    this.call = new Proxy({} as Remote<Module>, {
      get:
        (_, name: string) =>
        (...args: unknown[]) =>
          this.#ask(name, args)
    })
  }

  async end(): Promise<void> {
    if (this.process.exitCode !== null || this.process.signalCode !== null) return
    const exit = once(this.process, 'exit')
    if (this.process.connected) this.process.disconnect()
    await exit
  }

  #ask(name: string, args: unknown[]): Promise<unknown> {
    this.#last += 1
    const answer = Promise.withResolvers<unknown>()
    this.#waiting.set(this.#last, answer)
    // Without a callback, sending to a process that has exited would crash this process.
    this.process.send({ id: this.#last, name, args } satisfies Question, (error) => {
      if (error !== null) answer.reject(error)
    })
    return answer.promise
  }
}

async function serve(path: string): Promise<void> {
  // A terminal sends signals to all its processes, but only the parent decides when this process exits.
  process.on('SIGINT', () => undefined)
  const loaded = import(path) as Promise<Record<string, (...args: unknown[]) => unknown>>
  process.on('message', async ({ id, name, args }: Question) => {
    try {
      process.send!({ id, result: await (await loaded)[name]!(...args) } satisfies Answer)
    } catch (error) {
      process.send!({ id, error: error as Error } satisfies Answer)
    }
  })
  process.on('disconnect', async () => {
    try {
      await (await loaded)['close']?.()
    } finally {
      process.exit()
    }
  })
}

if (process.argv[1] === import.meta.filename) await serve(process.argv[2]!)
