/** Follows a page literally in a temporary directory: writes its files, applies its changes, and runs its commands in a shell. */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { cp, mkdir, mkdtemp, readFile, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { until } from '../harness/fleet.ts'
import { freePort } from '../harness/free-port.ts'
import { removeDirectory } from '../harness/removal.ts'
import { type Block, blocksOf, commandsOf, type Ended, isAsShown, readPage, shell } from './pages.ts'

const ROOT = resolve(import.meta.dirname, '../..')
/** Each command starts a process, so asking again without a pause would take a CPU away from the peers. */
const PAUSE_MS = 1_500
/** A practice fleet takes the first free ports, and `deploy` prints them in such URLs. */
const URL_PORT = /(?<=http:\/\/127\.0\.0\.1:)\d+/g
const GIT_IDENTITY = {
  GIT_AUTHOR_NAME: 'Test',
  GIT_AUTHOR_EMAIL: 'test@example.org',
  GIT_COMMITTER_NAME: 'Test',
  GIT_COMMITTER_EMAIL: 'test@example.org',
  GIT_CONFIG_GLOBAL: '/dev/null'
}
/** Git would otherwise take an identity from the machine's settings, or guess one from its host name. */
const NO_GIT_IDENTITY = {
  GIT_CONFIG_GLOBAL: '/dev/null',
  GIT_CONFIG_NOSYSTEM: '1',
  GIT_CONFIG_COUNT: '1',
  GIT_CONFIG_KEY_0: 'user.useConfigOnly',
  GIT_CONFIG_VALUE_0: 'true'
}

/** Maps each port that a page uses to a port that is free on this machine. */
async function freePorts(named: readonly string[]): Promise<Map<string, string>> {
  return new Map(await Promise.all(named.map(async (port) => [port, `${await freePort()}`] as const)))
}

/** Applies a `diff` block. Lines of `…` separate its hunks, and each hunk must occur exactly once in the file. */
export function changed(source: string, diff: string): string {
  return diff.split('\n…\n').reduce((text, piece) => {
    const lines = piece.split('\n')
    const part = (signs: string) =>
      lines.filter((line) => signs.includes(line[0] ?? ' ')).map((line) => `${line.slice(1)}\n`)
    const before = part(' -').join('')
    assert.equal(text.split(before).length, 2, `to be found once:\n${before}\nin:\n${text}`)
    return text.replace(before, () => part(' +').join(''))
  }, source)
}

/** Signals the process group of each job that still runs, as the `kill` of an interactive shell does, and waits for the job. */
async function stopJobs(jobs: readonly ChildProcess[], signal: NodeJS.Signals): Promise<void> {
  for (const job of jobs) {
    if (job.exitCode !== null || job.signalCode !== null) continue
    process.kill(-job.pid!, signal)
    await once(job, 'exit')
  }
}

export class Reader {
  /** The page that is being followed, for error messages. */
  #page: string
  #previousDirectory = '.'
  /** Matches the commands whose expected output appears only after a while. They are retried until it appears. */
  readonly #awaited: RegExp
  readonly #ports: Map<string, string>
  readonly #started: ChildProcess[] = []
  readonly directory: string
  /** The directory to which the page has changed with `cd`. */
  workingDirectory: string
  readonly environment: NodeJS.ProcessEnv

  private constructor(page: string, awaited: RegExp, ports: Map<string, string>, directory: string) {
    this.#page = page
    this.#awaited = awaited
    this.#ports = ports
    this.directory = directory
    this.workingDirectory = directory
    const path = [join(ROOT, 'node_modules/.bin'), dirname(process.execPath), process.env['PATH']].join(delimiter)
    // Without the variable, `upstart` and `upstart-peer` each keep a warm compile cache of their own in the checkout.
    this.environment = { ...process.env, ...GIT_IDENTITY, PATH: path, NODE_COMPILE_CACHE: undefined }
    // The test runner sets this on a machine without bubblewrap, but a reader has only what the page says.
    this.environment['UPSTART_PEER_SANDBOX'] = undefined
  }

  static async begin(page: string, { awaited, ports }: { awaited: RegExp; ports: readonly string[] }): Promise<Reader> {
    const directory = await mkdtemp(join(tmpdir(), 'upstart-docs-'))
    // This replaces the reader's "npm install".
    await symlink(join(ROOT, 'node_modules'), join(directory, 'node_modules'))
    return new Reader(page, awaited, await freePorts(ports), directory)
  }

  /** Makes `git commit` fail unless the page sets an identity, as it does on a new account. */
  forgetGitIdentity(): void {
    for (const name of Object.keys(GIT_IDENTITY)) this.environment[name] = undefined
    Object.assign(this.environment, NO_GIT_IDENTITY)
  }

  /** Changes to a directory that stands for the reader's clone, and has a copy of the examples that the pages use. */
  async enterClone(): Promise<void> {
    this.workingDirectory = join(this.directory, 'upstart-peer')
    for (const example of ['examples/notes', 'examples/mail'])
      await cp(join(ROOT, example), join(this.workingDirectory, example), { recursive: true })
  }

  /** Stops everything that the page started, in reverse order. */
  async close(): Promise<void> {
    await stopJobs(this.#started.toReversed(), 'SIGTERM')
    // A page that failed halfway has not stopped its practice fleet.
    if (existsSync(join(this.workingDirectory, 'upstart-fleet.yaml')))
      await shell('upstart fleet stop', this.workingDirectory, this.environment)
    removeDirectory(this.directory)
  }

  /** Follows a whole page. A page that continues the example of an earlier page finds the files and the peers of that page. */
  async follow(page = this.#page): Promise<Block[]> {
    this.#page = page
    const blocks = blocksOf(readPage(page))
    await this.followBlocks(blocks)
    return blocks
  }

  async followBlocks(blocks: readonly Block[]): Promise<void> {
    for (const block of blocks) await (block.language === 'sh' ? this.run(block) : this.write(block))
  }

  /** Writes a block to the file that its first line names. A block without a file name is only an illustration. */
  async write({ language, text, line }: Block): Promise<void> {
    const [, name, rest] = /^ ?(?:#|\/\/|--) (\S+\.\w+)\n([\s\S]*)$/.exec(text) ?? []
    if (name === undefined) return
    const path = join(this.workingDirectory, name)
    if (language === 'diff') {
      await writeFile(path, changed(await readFile(path, 'utf8'), rest!))
      return
    }
    assert(rest !== '', `${this.#page}:${line}: an empty file`)
    await mkdir(dirname(path), { recursive: true })
    await writeFile(path, `${text}\n`)
  }

  async run(block: Block): Promise<void> {
    const code = Number(/^exits (\d)$/.exec(block.info)?.[1] ?? 0)
    for (const { command: shown, output } of commandsOf(block)) {
      const command = this.#withRealPorts(shown)
      if (command.startsWith('cd ')) {
        const target = command === 'cd -' ? this.#previousDirectory : command.slice(3)
        this.#previousDirectory = this.workingDirectory
        this.workingDirectory = resolve(this.workingDirectory, target)
        continue
      }
      if (command.endsWith(' &')) {
        this.#start(command.slice(0, -2))
        continue
      }
      const [, job] = /^kill -9 %(\d)$/.exec(command) ?? []
      if (job !== undefined) {
        await stopJobs([this.#started[Number(job) - 1]!], 'SIGKILL')
        continue
      }
      if (command === 'kill $(jobs -p)') {
        await stopJobs(this.#started, 'SIGTERM')
        continue
      }
      const [, name, value] = /^export (\w+)=(.*)$/.exec(command) ?? []
      if (name !== undefined) {
        const { text } = await shell(`printf %s "${value}"`, this.workingDirectory, this.environment)
        this.environment[name] = text
        continue
      }
      let ended: Ended | undefined
      const isShown = async (): Promise<boolean> => {
        ended = await shell(command, this.workingDirectory, this.environment)
        this.#learnPorts(output, ended.text)
        return ended.code === code && isAsShown(this.#withRealPorts(output), ended.text)
      }
      const difference = () =>
        `${this.#page}:${block.line}: $ ${command}\nshown, exit code ${code}:\n${output}\nprinted, exit code ${ended?.code}:\n${ended?.text}`
      if (this.#awaited.test(command))
        await until('what is shown', async () => (await isShown()) || delay(PAUSE_MS, false), 90_000, difference)
      else assert(await isShown(), difference())
    }
  }

  #withRealPorts(text: string): string {
    return text.replaceAll(/\d+/g, (number) => this.#ports.get(number) ?? number)
  }

  #learnPorts(shown: string, printed: string): void {
    const real = printed.match(URL_PORT) ?? []
    for (const [at, port] of (shown.match(URL_PORT) ?? []).entries())
      if (!this.#ports.has(port) && at < real.length) this.#ports.set(port, real[at]!)
  }

  #start(command: string): void {
    const options = { cwd: this.workingDirectory, env: this.environment, stdio: 'ignore', detached: true } as const
    this.#started.push(spawn('sh', ['-c', command], options))
  }
}
