/** The location, release and commit of this package. */
import { existsSync, readFileSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { isSystemError } from '../../../src/error-codes.ts'

/** A Git clone runs the TypeScript sources. An installed package runs the build output, which is one directory deeper. */
export const IS_BUILT = import.meta.url.endsWith('.js')
export const PACKAGE_DIRECTORY = resolve(import.meta.dirname, IS_BUILT ? '../../../..' : '../../..')
const read = (...path: string[]): string => readFileSync(resolve(PACKAGE_DIRECTORY, ...path), 'utf8').trim()

/** Returns the commit that is checked out. Every command calls this, so it reads git's files directly instead of running git. */
function readHead(): string {
  const own = statSync(join(PACKAGE_DIRECTORY, '.git')).isDirectory() ? '.git' : read('.git').replace('gitdir: ', '')
  const head = read(own, 'HEAD')
  if (!head.startsWith('ref: ')) return head
  const ref = head.slice('ref: '.length)
  // A worktree shares the branches of its main repository.
  const shared = resolve(
    PACKAGE_DIRECTORY,
    own,
    existsSync(resolve(PACKAGE_DIRECTORY, own, 'commondir')) ? read(own, 'commondir') : ''
  )
  if (existsSync(join(shared, ref))) return read(shared, ref)
  const packed = read(shared, 'packed-refs').split('\n')
  return packed.find((line) => line.endsWith(` ${ref}`)) ?? ''
}

function readRelease(): string {
  const { version } = JSON.parse(read('package.json')) as { version: string }
  try {
    const commit = IS_BUILT ? read('dist/commit') : readHead().slice(0, 8)
    return /^[\w.-]{1,40}$/.test(commit) ? `${version}+${commit}` : version
  } catch (error) {
    // The sources were copied without their repository, or this user cannot read it.
    if (isSystemError(error)) return version
    throw error
  }
}

/** The package version, with the commit as semver build metadata, such as `0.2.0+1a2b3c4d`. */
export const RELEASE = readRelease()
