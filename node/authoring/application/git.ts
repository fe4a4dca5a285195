/** Runs git for an application's directory, and tells which commit that directory has and what the commit descends from. */
import { execFile } from 'node:child_process'
import { createHash, type Hash } from 'node:crypto'
import { existsSync, realpathSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { hasCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { MAX_BUNDLE_BYTES } from '../../../src/upgrade/manifest.ts'

export interface Commit {
  hash: string
  subject: string
}

/** How the checked-out commit relates to another one. A shallow clone may lack the history that would tell. */
export type Ancestry = 'descends' | 'older' | 'diverged' | 'not-fetched' | 'shallow'

/** The modes with which git records an entry. */
export const MODES = { plain: '100644', executable: '100755', symlink: '120000', submodule: '160000' } as const
export const isRegular = (mode: string): boolean => mode === MODES.plain || mode === MODES.executable

/** A repository can name a file system monitor, which git would start, and replacements, which other clones do not have. */
const OPTIONS = ['--no-optional-locks', '--no-replace-objects', '-c', 'core.fsmonitor=false']
/** A hook inherits variables that would point git at another directory or index, or change what a path means. */
const REDIRECTING = /^GIT_(DIR|WORK_TREE|INDEX_FILE|COMMON_DIR|PREFIX|\w+_PATHSPECS)$/
const SHA1_DIGITS = 40

/**
 * Runs git, and returns its output, or undefined if it responds "no".
 * @throws Refusal for any other failure, because a list that is incomplete would ship the wrong files
 */
export function runGit(
  directory: string,
  args: readonly string[],
  { input, isNo = (code) => code === 1 }: { input?: string; isNo?: (exitCode: number) => boolean } = {}
): Promise<Buffer | undefined> {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !REDIRECTING.test(name)))
  const options = { cwd: directory, env, maxBuffer: MAX_BUNDLE_BYTES, encoding: 'buffer' } as const
  return new Promise((done, fail) => {
    const child = execFile('git', [...OPTIONS, ...args], options, (cause, output, complaint) => {
      if (cause === null) return done(output)
      if (typeof cause.code === 'number' && isNo(cause.code)) return done(undefined)
      const said = complaint.toString().trim().split('\n')[0] || cause.message
      const [problem, fix] = hasCode(cause, 'ENOENT')
        ? ['git is not installed', 'install git, which tells which files to ship']
        : [`git ${args[0]} failed: ${said}`, 'make "git status" work there']
      fail(new Refusal('Usage', `${directory} is in a git repository, but ${problem}`, { fix, cause }))
    })
    // If git exits before it has read its input, the exit code tells why.
    child.stdin!.on('error', () => undefined).end(input)
  })
}

/** Returns the one line that git prints, or undefined if it responds "no". */
export const askGit = async (directory: string, ...args: string[]): Promise<string | undefined> =>
  (await runGit(directory, args))?.toString().trim()

/** Returns the fields that git prints with `-z`. Such a command has no reason to respond "no". */
export async function listFromGit(directory: string, args: readonly string[], input = ''): Promise<string[]> {
  const output = await runGit(directory, args, { input, isNo: () => false })
  return output!.toString().split('\0').slice(0, -1)
}

export const resolveCommit = (directory: string, name: string): Promise<string | undefined> =>
  askGit(directory, 'rev-parse', '--quiet', '--verify', `${name}^{commit}`)

/** Lists the entries of a commit that are in or below the directory, by their paths from there. */
export async function listTree(directory: string, commit: string): Promise<Map<string, { mode: string; id: string }>> {
  const lines = await listFromGit(directory, ['ls-tree', '-r', '-z', commit])
  return new Map(
    lines.map((line) => {
      const tab = line.indexOf('\t')
      const [mode, , id] = line.slice(0, tab).split(' ')
      return [line.slice(tab + 1), { mode: mode!, id: id! }]
    })
  )
}

/** Reads file contents from the repository. The result lacks those that this clone does not have. */
export async function readBlobs(directory: string, ids: readonly string[]): Promise<Map<string, Buffer>> {
  const input = ids.map((id) => `${id}\n`).join('')
  const output = (await runGit(directory, ['cat-file', '--batch'], { input, isNo: () => false }))!
  const blobs = new Map<string, Buffer>()
  for (let at = 0; at < output.length;) {
    const start = output.indexOf('\n', at) + 1
    const [id, , size] = output.toString('latin1', at, start - 1).split(' ')
    at = size === undefined ? start : start + Number(size) + 1
    if (size !== undefined) blobs.set(id!, output.subarray(start, at - 1))
  }
  return blobs
}

/** Returns the sizes of file contents in the repository, or 0 for those that this clone does not have. */
export async function measureBlobs(directory: string, ids: readonly string[]): Promise<number[]> {
  const input = ids.map((id) => `${id}\n`).join('')
  const output = await runGit(directory, ['cat-file', '--batch-check'], { input, isNo: () => false })
  const lines = output!.toString('latin1').split('\n', ids.length)
  return lines.map((line) => Number(line.split(' ')[2] ?? 0))
}

/** Begins to compute the id of contents with this length. @param like another id of the same repository */
export const beginBlob = (length: number, like: string): Hash =>
  createHash(like.length === SHA1_DIGITS ? 'sha1' : 'sha256').update(`blob ${length}\0`)

/** Whether git would store these bytes under this id. */
export const isBlob = (contents: Uint8Array, id: string): boolean =>
  beginBlob(contents.length, id).update(contents).digest('hex') === id

/** Returns the top of the work tree that contains a directory. @param directory a real path */
export function findTop(directory: string): string | undefined {
  if (existsSync(join(directory, '.git'))) return directory
  return dirname(directory) === directory ? undefined : findTop(dirname(directory))
}

/** A directory in a git work tree, which need not be its top. */
export class Checkout {
  /** The real paths of the directory and of the work tree. */
  readonly directory: string
  readonly top: string

  private constructor(directory: string, top: string) {
    this.directory = directory
    this.top = top
  }

  /** Returns undefined if the directory is in no repository, or if the repository ignores it as a whole. */
  static async find(path: string): Promise<Checkout | undefined> {
    const directory = realpathSync(path)
    const top = findTop(directory)
    if (top === undefined) return undefined
    // The question must not be about ".", which an empty line with a Windows line end matches.
    const inner = `./${relative(top, directory)}`
    const isIgnored = top !== directory && (await askGit(top, 'check-ignore', '--quiet', '--', inner)) !== undefined
    const isForeign = isIgnored && (await listFromGit(directory, ['ls-files', '-z'])).length === 0
    return isForeign ? undefined : new Checkout(directory, top)
  }

  /** Returns undefined if the repository has no commit yet. */
  async readCommit(): Promise<Commit | undefined> {
    const hash = await resolveCommit(this.top, 'HEAD')
    if (hash === undefined) return undefined
    const subject = await askGit(this.top, 'log', '-1', '--no-show-signature', '--format=%s', hash, '--')
    return { hash, subject: subject ?? '' }
  }

  /** Tells whether `own` has the given commit in its history. */
  async compareWith(hash: string, own = 'HEAD'): Promise<Ancestry> {
    const holds = async (...args: string[]): Promise<boolean> => (await askGit(this.top, ...args)) !== undefined
    const isKnown = (await resolveCommit(this.top, hash)) !== undefined
    if (isKnown && (await holds('merge-base', '--is-ancestor', hash, own))) return 'descends'
    if (isKnown && (await holds('merge-base', '--is-ancestor', own, hash))) return 'older'
    if ((await askGit(this.top, 'rev-parse', '--is-shallow-repository')) === 'true') return 'shallow'
    return isKnown ? 'diverged' : 'not-fetched'
  }
}
