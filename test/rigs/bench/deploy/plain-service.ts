/** The baseline of `scripts/bench deploy`: a service that a script releases with `rsync` and a restart. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import { freePort } from '../../../harness/free-port.ts'
import { type Deployed, run, timed } from './application.ts'

const POLL_MS = 20
const MAX_POLLS = 1000

export class PlainService implements AsyncDisposable {
  readonly #source: string
  readonly #target: string
  #process: ChildProcess | undefined

  constructor(source: string, target: string) {
    this.#source = source
    this.#target = target
  }

  async release(): Promise<Deployed> {
    const port = await freePort()
    return await timed(async () => {
      await run('rsync', ['-a', '--exclude', '.git', `${this.#source}/`, `${this.#target}/`])
      await this[Symbol.asyncDispose]()
      const env = { ...process.env, PORT: String(port) }
      this.#process = spawn(process.execPath, ['server.js'], { cwd: this.#target, env, stdio: 'ignore' })
      const isUp = () =>
        run('curl', ['-fs', '--noproxy', '*', `127.0.0.1:${port}`]).then(
          () => true,
          () => false
        )
      for (let polls = 0; !(await isUp()); polls++) {
        if (polls === MAX_POLLS) throw new Error('the plain service does not respond')
        await delay(POLL_MS)
      }
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const running = this.#process
    this.#process = undefined
    if (running?.kill() === true) await once(running, 'exit')
  }
}
