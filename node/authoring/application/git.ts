/** Asks git about an application's directory: which files belong to it, which commit it has, and what that commit descends from. */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { hasCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { advise, system } from '../../../src/remedy.ts'

export interface Commit {
  hash: string
  subject: string
}

/** How the checked-out commit relates to another one. A shallow clone may lack the history that would tell. */
export type Ancestry = 'descends' | 'older' | 'diverged' | 'not-fetched' | 'shallow'

const MAX_OUTPUT_BYTES = 256 * 1024 * 1024
/** The mode with which the index records a submodule. */
const SUBMODULE = '160000'

/**
 * Runs git, and returns its output, or undefined if it responds "no" with exit code 1.
 * @throws Refusal for any other failure, because a list that is incomplete would ship the wrong files
 */
function git(directory: string, ...args: string[]): Promise<string | undefined> {
  // A repository can name a file system monitor, which git would start. `status` would also rewrite the index.
  const words = ['--no-optional-locks', '-c', 'core.fsmonitor=false', ...args]
  return new Promise((done, fail) =>
    execFile('git', words, { cwd: directory, maxBuffer: MAX_OUTPUT_BYTES }, (cause, output, complaint) => {
      if (cause === null) return done(output)
      if (cause.code === 1) return done(undefined)
      const [problem, fix] = hasCode(cause, 'ENOENT')
        ? ['git is not installed', 'install git, which tells which files to ship']
        : [`git ${args[0]} failed: ${complaint.trim().split('\n')[0] || cause.message}`, 'make "git status" work there']
      fail(new Refusal('Usage', `${directory} is in a git repository, but ${problem}`, { fix, cause }))
    })
  )
}

const splitPaths = (output = ''): string[] => output.split('\0').filter((path) => path !== '')

function isInRepository(directory: string): boolean {
  return existsSync(join(directory, '.git')) || (dirname(directory) !== directory && isInRepository(dirname(directory)))
}

/** A directory in a git work tree, which need not be its top. All paths are relative to that directory. */
export class Checkout {
  readonly #directory: string

  private constructor(directory: string) {
    this.#directory = directory
  }

  /** Returns undefined if the directory is in no repository, or if the repository ignores it as a whole. */
  static async find(directory: string): Promise<Checkout | undefined> {
    if (!isInRepository(resolve(directory))) return undefined
    const isTop = existsSync(join(directory, '.git'))
    const isIgnored = !isTop && (await git(directory, 'check-ignore', '--quiet', '--', '.')) !== undefined
    return isIgnored ? undefined : new Checkout(directory)
  }

  /** Returns undefined if the repository has no commit yet. */
  async readCommit(): Promise<Commit | undefined> {
    const hash = (await git(this.#directory, 'rev-parse', '--quiet', '--verify', 'HEAD'))?.trim()
    if (hash === undefined) return undefined
    const subject = await git(this.#directory, 'log', '-1', '--no-show-signature', '--format=%s', hash, '--')
    return { hash, subject: subject?.trim() ?? '' }
  }

  /**
   * Lists the files that git does not ignore, including those of submodules and nested repositories.
   * @param isWanted whether a submodule is shipped. The others need not be checked out.
   * @returns whether git tracks each file
   */
  async listFiles(isWanted: (path: string) => boolean): Promise<Map<string, boolean>> {
    const [staged, others] = await Promise.all([
      git(this.#directory, 'ls-files', '-z', '--stage'),
      git(this.#directory, 'ls-files', '-z', '--others', '--exclude-standard')
    ])
    const files = new Map<string, boolean>()
    const nested: string[] = []
    for (const line of splitPaths(staged)) {
      const path = line.slice(line.indexOf('\t') + 1)
      if (line.startsWith(SUBMODULE)) nested.push(path)
      else files.set(path, true)
    }
    for (const path of splitPaths(others)) {
      if (path.endsWith('/')) nested.push(path.slice(0, -1))
      else files.set(path, false)
    }
    for (const path of nested.filter(isWanted)) {
      const directory = join(this.#directory, path)
      if (!existsSync(join(directory, '.git')))
        throw new Refusal('Usage', `the submodule ${path} is not checked out, so its files would be missing`, {
          fix: advise('repair', 'check it out', system`git submodule update --init --recursive`)
        })
      const inner = await new Checkout(directory).listFiles((below) => isWanted(`${path}/${below}`))
      for (const [below, isTracked] of inner) files.set(`${path}/${below}`, isTracked)
    }
    return files
  }

  /** Lists the tracked files that differ from the commit. */
  async listChanged(): Promise<string[]> {
    const output = await git(this.#directory, 'diff', '-z', '--name-only', '--no-renames', '--relative', 'HEAD', '--')
    return splitPaths(output)
  }

  /** Tells whether the checked-out commit contains the given one. */
  async compareWith(hash: string): Promise<Ancestry> {
    const holds = async (...args: string[]): Promise<boolean> => (await git(this.#directory, ...args)) !== undefined
    const isKnown = await holds('rev-parse', '--quiet', '--verify', `${hash}^{commit}`)
    if (isKnown && (await holds('merge-base', '--is-ancestor', hash, 'HEAD'))) return 'descends'
    if (isKnown && (await holds('merge-base', '--is-ancestor', 'HEAD', hash))) return 'older'
    if ((await git(this.#directory, 'rev-parse', '--is-shallow-repository'))?.trim() === 'true') return 'shallow'
    return isKnown ? 'diverged' : 'not-fetched'
  }
}
