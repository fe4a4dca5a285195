/** The release and commit of this package. */
import { existsSync, readFileSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { isSystemError } from '../../src/error-codes.ts'

const isBuilt = import.meta.url.endsWith('.js')
const ROOT = resolve(import.meta.dirname, isBuilt ? '../../..' : '../..')
const read = (...path: string[]): string => readFileSync(resolve(ROOT, ...path), 'utf8').trim()

/** Returns the commit that is checked out. Every command calls this, so it reads git's files directly instead of running git. */
function readHead(): string {
  const own = statSync(join(ROOT, '.git')).isDirectory() ? '.git' : read('.git').replace('gitdir: ', '')
  const head = read(own, 'HEAD')
  if (!head.startsWith('ref: ')) return head
  const ref = head.slice('ref: '.length)
  // A worktree shares the branches of its main repository.
  const shared = resolve(ROOT, own, existsSync(resolve(ROOT, own, 'commondir')) ? read(own, 'commondir') : '')
  if (existsSync(join(shared, ref))) return read(shared, ref)
  const packed = read(shared, 'packed-refs').split('\n')
  return packed.find((line) => line.endsWith(` ${ref}`)) ?? ''
}

function readRelease(): string {
  const { version } = JSON.parse(read('package.json')) as { version: string }
  try {
    const commit = isBuilt ? read('dist/commit') : readHead().slice(0, 8)
    return /^[\w.-]{1,40}$/.test(commit) ? `${version}+${commit}` : version
  } catch (error) {
    // The sources were copied without their repository, or this user cannot read it.
    if (isSystemError(error)) return version
    throw error
  }
}

/** The package version, with the commit as semver build metadata, such as `0.2.0+1a2b3c4d`. */
export const RELEASE = readRelease()
