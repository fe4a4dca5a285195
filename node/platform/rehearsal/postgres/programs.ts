/** Runs the host's own PostgreSQL programs, each in a sandbox that ends with this process. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import type { NetworkAccess } from '../../../../src/upgrade/permissions.ts'
import { EtcCopies } from '../../../peer/processes/etc-copies.ts'
import { connectNetwork, NETWORK_PIPES } from '../../../peer/processes/outside-network.ts'
import { markOfProcess, WORK_PREFIX, withMark } from '../../../peer/processes/process-mark.ts'
import { confinedProgram } from '../../../peer/processes/sandbox.ts'
import { NotRehearsed } from './obstacles.ts'

/** What a program may reach in addition to the system's files. By default that is nothing. */
export interface Access {
  network?: NetworkAccess
  readable?: string[]
  writable?: string[]
  /** Maps paths in the sandbox to the writable directories of the host that appear there. */
  mounts?: Record<string, string>
  variables?: Record<string, string>
}

export interface Running {
  child: ChildProcess
  /** Resolves after the exit, with the last output on stderr if the program has failed. */
  failure: Promise<string | undefined>
}

const MAX_ERROR_CHARACTERS = 2_000

/** All processes of one rehearsal. They carry the mark of `directory`, so that the next daemon finds any that a crash has left. */
export class Programs implements AsyncDisposable {
  readonly #bwrap: string
  readonly #directory: string
  readonly #work: string
  readonly #etc: EtcCopies
  readonly #running = new Set<Running>()
  #isClosed = false

  constructor(bwrap: string, directory: string) {
    this.#bwrap = bwrap
    this.#directory = directory
    this.#work = join(directory, `${WORK_PREFIX}postgres`)
    mkdirSync(this.#work, { recursive: true, mode: 0o700 })
    this.#etc = new EtcCopies(join(this.#work, 'etc'))
    this.#etc.update()
  }

  /** @param output receives stdout directly, so that no data passes through this process */
  async start(words: readonly string[], access: Access = {}, output?: Writable): Promise<Running> {
    if (this.#isClosed) throw new Error('the rehearsal has ended')
    const { network = false, readable = [], writable = [], mounts = {}, variables } = access
    const [program] = words
    // An installation outside of /usr has its libraries next to its programs.
    const prefix = dirname(dirname(program!))
    const own = prefix.startsWith('/usr') ? [] : ['bin', 'lib', 'share', 'ssl'].map((name) => join(prefix, name))
    const reach = { network, readable: [...own, ...readable], writable, etcDirectory: this.#etc.directory }
    const confined = confinedProgram(this.#bwrap, { ...reach, workDirectory: this.#work }, mounts, words)
    const { command, args } = withMark(markOfProcess(this.#directory, this.#work), confined)
    const isOutside = network === 'outside'
    const child = spawn(command, args, {
      cwd: '/',
      env: { PATH: '/usr/bin:/bin', ...variables },
      stdio: ['pipe', output ?? 'pipe', 'pipe', 'ignore', 'ignore', ...(isOutside ? NETWORK_PIPES : [])]
    })
    await once(child, 'spawn')
    const running = { child, failure: watch(child) }
    this.#running.add(running)
    void running.failure.then(() => this.#running.delete(running))
    if (this.#isClosed) child.kill('SIGKILL')
    else if (isOutside) await connectNetwork(child)
    return running
  }

  /** Returns the output of a program. @throws Error with its message if it fails */
  async run(words: readonly string[], access?: Access, input = ''): Promise<string> {
    const { child, failure } = await this.start(words, access)
    child.stdin!.end(input)
    const [output, reason] = await Promise.all([text(child.stdout!), failure])
    if (reason !== undefined) throw new Error(reason)
    return output
  }

  /** Kills all programs, which makes their callers fail. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true
    this.#etc.close()
    for (const { child } of this.#running) child.kill('SIGKILL')
    await Promise.all([...this.#running].map(({ failure }) => failure))
  }
}

function watch(child: ChildProcess): Promise<string | undefined> {
  let said = ''
  const add = (chunk: string): void => {
    said = (said + chunk).slice(-MAX_ERROR_CHARACTERS)
  }
  child.stderr!.setEncoding('utf8').on('data', add)
  // A write fails if the program has exited, which is reported by its exit code.
  child.stdin!.on('error', () => undefined)
  return new Promise((resolve) => {
    child.once('close', (code, signal) =>
      resolve(code === 0 ? undefined : said.trim() || `the program exited with ${signal ?? code}`)
    )
  })
}

export interface Installation {
  directory: string
  major: number
}

export const explainMissing = (major?: number): NotRehearsed =>
  new NotRehearsed(
    major === undefined
      ? 'the host lacks the server programs of PostgreSQL; install them there, as with "apt-get install postgresql"'
      : `the host lacks the server programs of PostgreSQL ${major}; install them there, as with "apt-get install postgresql-${major}"`
  )

/** Returns the installations, oldest first. @throws NotRehearsed if there is none */
export async function listInstallations(programs: Programs, directories: readonly string[]): Promise<Installation[]> {
  if (directories.length === 0) throw explainMissing()
  const read = async (directory: string): Promise<Installation> => {
    const version = await programs.run([join(directory, 'postgres'), '--version'])
    return { directory, major: Number(/\d+/.exec(version)?.[0]) }
  }
  return (await Promise.all(directories.map(read))).sort((a, b) => a.major - b.major)
}
