/**
 * A standalone service (`test/fixtures/adoption`) for tests of adoption. It has a supervisor that restarts it while it is
 * enabled, and a client that writes continuously.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, chownSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { until } from './fleet.ts'

export const NOTES = fileURLToPath(new URL('../fixtures/adoption/v1', import.meta.url))
/** Starts the service, writes its process id, and starts it again as long as the file `enabled` exists. */
const SUPERVISOR = `
  trap '[ -z "$child" ] || kill $child; exit' TERM
  while true; do
    if [ -e wanted ]; then $AS python3 "$0/notes.py" "$1" data & child=$!; echo $child > pid; wait $child; rm -f pid; [ -e enabled ] || rm -f wanted; fi
    sleep 0.02
  done`

export class NotesService {
  readonly directory: string
  readonly port: number
  readonly #user: number | undefined
  #supervisor: ChildProcess | undefined

  /** @param user the service's account, whose group can access the root-owned data directory @default the account of the test */
  constructor(directory: string, port: number, kind: 'files' | 'sqlite', user?: number) {
    this.#user = user
    this.directory = directory
    this.port = port
    mkdirSync(join(directory, 'data', 'notes'), { recursive: true })
    if (user !== undefined)
      for (const path of [directory, this.data, join(this.data, 'notes')]) {
        chownSync(path, 0, user)
        chmodSync(path, 0o775)
      }
    if (kind === 'files') return
    const database = new DatabaseSync(join(directory, 'data', 'notes.sqlite'))
    database.exec('CREATE TABLE notes (text TEXT)')
    database.close()
  }

  get data(): string {
    return join(this.directory, 'data')
  }

  /** The flags that an operator passes to `upstart adopt`. */
  get flags(): string[] {
    const [enabled, wanted, pid] = ['enabled', 'wanted', 'pid'].map((name) => join(this.directory, name))
    const commands = {
      disable: `rm -f ${enabled}`,
      stop: `rm -f ${wanted}; kill $(cat ${pid})`,
      enable: `touch ${enabled}`,
      start: `touch ${wanted}`
    }
    return ['--from', this.data, ...Object.entries(commands).flatMap(([name, command]) => [`--${name}`, command])]
  }

  get isRunning(): boolean {
    return existsSync(join(this.directory, 'pid'))
  }

  get pid(): number {
    return Number(readFileSync(join(this.directory, 'pid'), 'utf8'))
  }

  async start(): Promise<void> {
    for (const name of ['enabled', 'wanted']) writeFileSync(join(this.directory, name), '')
    await this.boot()
    await until('the service answers', async () => (await notes(this.port).catch(() => undefined)) !== undefined)
  }

  /** Simulates a reboot of the host, which starts the service if it is enabled. */
  async boot(): Promise<void> {
    // Other accounts cannot run an interpreter that is in root's home directory.
    const other = { AS: `setpriv --reuid=${this.#user} --regid=${this.#user} --clear-groups`, PATH: '/usr/bin:/bin' }
    const env = { ...process.env, AS: '', ...(this.#user === undefined ? {} : other) }
    const options = { cwd: this.directory, stdio: 'inherit', env } as const
    this.#supervisor = spawn('sh', ['-c', SUPERVISOR, NOTES, String(this.port)], options)
    await once(this.#supervisor, 'spawn')
  }

  /** @param signal with SIGKILL, the service dies along with its supervisor, as in a power cut */
  async end(signal: 'SIGTERM' | 'SIGKILL' = 'SIGTERM'): Promise<void> {
    const supervisor = this.#supervisor
    if (supervisor === undefined || supervisor.exitCode !== null || supervisor.signalCode !== null) return
    const ended = once(supervisor, 'exit')
    supervisor.kill(signal)
    await ended
    const file = join(this.directory, 'pid')
    if (signal === 'SIGTERM' || !existsSync(file)) return
    process.kill(Number(readFileSync(file, 'utf8')), signal)
    rmSync(file)
    // After a reboot, the supervisor starts only what is enabled.
    rmSync(join(this.directory, 'wanted'), { force: true })
    if (existsSync(join(this.directory, 'enabled'))) writeFileSync(join(this.directory, 'wanted'), '')
  }
}

/** @param place a port of this host, or HOST:PORT */
async function send(place: number | string, method: string, body = ''): Promise<string> {
  const answer = Promise.withResolvers<string>()
  const headers = { 'content-length': Buffer.byteLength(body) }
  const [host, port] = typeof place === 'number' ? ['127.0.0.1', place] : place.split(':')
  const sent = request({ host, port, method, path: '/notes', headers, agent: false, timeout: 60_000 })
  sent.once('response', async (response) => {
    const said = await text(response).catch((error: Error) => error.message)
    if (response.statusCode === 200) answer.resolve(said)
    else answer.reject(new Error(`${response.statusCode} ${said}`))
  })
  sent.once('error', answer.reject).end(body)
  return await answer.promise
}

/** All notes, in the order in which they were written. */
export const notes = async (port: number | string): Promise<string[]> => (await send(port, 'GET')).split('\n')

/** Writes one note after another. A failed write is retried with a different text, because it may have taken effect. */
export class NotesWriter {
  readonly acknowledged: string[] = []
  /** The longest time without an acknowledged write, in milliseconds. */
  longestWaitMs = 0
  failures = 0
  /** The pause after each acknowledged write, in milliseconds. */
  pauseMs = 0
  readonly #port: number | string
  #isOver = false
  readonly #ended: Promise<void>

  constructor(port: number | string) {
    this.#port = port
    this.#ended = this.#write()
  }

  async end(): Promise<void> {
    this.#isOver = true
    await this.#ended
  }

  /** Waits until `count` more notes have been written. */
  async more(count = 5): Promise<void> {
    const wanted = this.acknowledged.length + count
    await until(`${count} more notes`, () => this.acknowledged.length >= wanted, 60_000)
  }

  async #write(): Promise<void> {
    let last = performance.now()
    for (let number = 0; !this.#isOver; number++) {
      try {
        await send(this.#port, 'POST', `note ${number}`)
        this.acknowledged.push(`note ${number}`)
        this.longestWaitMs = Math.max(this.longestWaitMs, performance.now() - last)
        if (this.pauseMs > 0) await pause(this.pauseMs)
        last = performance.now()
      } catch {
        this.failures += 1
        await pause(5)
      }
    }
  }
}
