/** A practice fleet with a small application, and an operator who knows only the text that the commands print. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { asksForNewCode, type PrintedStep, readOptions } from '../../../rigs/swarm/printed-advice.ts'
import { inProcess } from '../in-process.ts'

const SERVER = `import { appendFileSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
createServer(({ method }, response) => {
  appendFileSync('rows.txt', method === 'POST' ? 'x' : '')
  response.end(JSON.stringify({ edition: Number(readFileSync('edition')), rows: readFileSync('rows.txt').length }))
}).listen(process.env.PORT, '127.0.0.1')
`

/** The exit codes of a refusal. The others report an outcome. */
const REFUSED = [1, 2]
export const CORRECTED_EDITION = 9

export interface Edition {
  /** Shell code that runs before the migration. */
  migrate?: string
  revert?: string
  rehearse?: string
}

/** The commands run in the directory of the application, and select the fleet `production` unless they name another one. */
export class AdvisedFleet implements AsyncDisposable {
  readonly #top = mkdtempSync(join(tmpdir(), 'upstart-advice-'))
  readonly #app = join(this.#top, 'production/app')
  readonly #ports = new Map<string, number>()
  /** Everything that the commands have printed, for the message of a failure. */
  transcript = ''

  contextOf = (name: string): string => join(this.#top, name, 'upstart-fleet.yaml')

  async start(name: string): Promise<void> {
    mkdirSync(join(this.#top, name, 'app'), { recursive: true })
    this.#ports.set(name, await freePort())
    const proxy = `proxy=Shelf=127.0.0.1:${this.#ports.get(name)}`
    await this.run(['fleet', 'new', name, '--local', '1', '--set', proxy], join(this.#top, name))
  }

  write(edition: number, { migrate = '', revert = 'true', rehearse = 'none' }: Edition = {}): void {
    const settings = { name: 'Shelf', command: 'node server.mjs', hosts: 'one', data: '[rows.txt, schema.txt]' }
    const release = { migrate: 'sh migrate.sh', revert: 'sh revert.sh', schedule: 'immediately', rehearse }
    const lines = Object.entries({ ...settings, ...release }).map(([key, value]) => `${key}: ${value}\n`)
    const files = {
      'upstart-service.yaml': lines.join(''),
      'server.mjs': SERVER,
      'migrate.sh': `${migrate}\ncp edition schema.txt\n`,
      'revert.sh': revert,
      edition: String(edition)
    }
    for (const [name, text] of Object.entries(files)) writeFileSync(join(this.#app, name), text)
  }

  /** Returns what a command prints, even if it is refused. */
  async read(args: readonly string[], directory = this.#app): Promise<{ code: number; text: string }> {
    const { code, out, error } = await inProcess(directory, args, 'upstart')
    this.transcript += `$ upstart ${args.join(' ')}\n${error}${out}`
    return { code, text: error + out }
  }

  /** Returns what a command prints. It must not be refused. */
  async run(args: readonly string[], directory = this.#app): Promise<string> {
    const { code, text } = await this.read(args, directory)
    assert.ok(!REFUSED.includes(code), `a command is refused:\n${this.transcript}`)
    return text
  }

  /** Returns undefined if the service does not respond. */
  async request(method: 'GET' | 'POST'): Promise<{ edition: number; rows: number } | undefined> {
    const url = `http://127.0.0.1:${this.#ports.get('production')}/`
    const response = await fetch(url, { method, signal: AbortSignal.timeout(10_000) }).catch(() => undefined)
    return response?.ok === true ? ((await response.json()) as { edition: number; rows: number }) : undefined
  }

  /** Only a release that is good can be promoted, so the operator tests it until it is. */
  async stage(args: readonly string[]): Promise<void> {
    await this.run(args)
    const status = ['status', '--json', '--context', this.contextOf('staging')]
    const isGood = async (): Promise<boolean> =>
      JSON.parse((await inProcess(this.#app, status, 'upstart')).out).log.at(-1).standing === 'good'
    await until('the release is good in staging', isGood, 120_000)
  }

  /** Runs the commands as they are printed. Only a time limit is added, and the confirmation that a terminal would ask for. */
  async follow(steps: readonly PrintedStep[]): Promise<void> {
    for (const step of steps) {
      const { args } = step
      if (asksForNewCode(step)) this.write(CORRECTED_EDITION)
      const limit = args.includes('--wait') ? ['--for', '20s'] : []
      const confirmation = args.includes('--restore-data') ? ['--yes'] : []
      const isForStaging = args[args.indexOf('--context') + 1] === this.contextOf('staging')
      if (isForStaging && args[0] === 'deploy') await this.stage(args)
      else {
        const text = await this.run([...args, ...limit, ...confirmation])
        // The command may leave something to be done, such as waiting for its effect.
        if (args[0] === 'undo') for (const next of readOptions(text).reverse()) await this.follow(next)
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const name of this.#ports.keys()) await this.read(['fleet', 'stop'], join(this.#top, name))
    removeDirectory(this.#top)
  }
}
