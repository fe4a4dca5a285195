/** Finds private keys that `git add -A` would stage. A key that reaches a repository is copied to every clone, and stays in its history. */
import { existsSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { quoted } from '../../src/shell-words.ts'

function isInWorkTree(directory: string): boolean {
  return existsSync(join(directory, '.git')) || (dirname(directory) !== directory && isInWorkTree(dirname(directory)))
}

/** The exit code of `git check-ignore` for a path that is not ignored, which includes a path that is already tracked. */
const NOT_IGNORED = 1

/**
 * Returns a warning with a fix if the key file is in a git work tree that does not ignore it.
 * @param holder the file or directory that the user should ignore
 */
export async function describeUnignored(key: string, holder = key): Promise<string | undefined> {
  const directory = dirname(resolve(key))
  if (!isInWorkTree(directory)) return undefined
  const { execFile } = await import('node:child_process')
  // A repository can name a file system monitor, which git would start.
  const args = ['-c', 'core.fsmonitor=false', 'check-ignore', '--quiet', '--', basename(key)]
  const code = await new Promise((done) =>
    execFile('git', args, { cwd: directory, timeout: 5_000 }, (error) => done(error === null ? 0 : error.code))
  )
  if (code === 0) return undefined
  const problem = code === NOT_IGNORED ? 'git does not ignore it' : 'git could not tell whether it ignores the key'
  const fix = `echo ${quoted(`/${basename(resolve(holder))}`)} >> ${quoted(join(dirname(holder), '.gitignore'))}`
  return `the private key ${key} is in a git work tree, and ${problem}. To keep it out of your commits, run: ${fix}`
}
