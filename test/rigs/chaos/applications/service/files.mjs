// The code and the volume of an application of `scripts/chaos`, which `../tree-law.ts` and `../volume-law.ts` judge.
import { createHash } from 'node:crypto'
import {
  appendFileSync,
  closeSync,
  existsSync,
  lstatSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync
} from 'node:fs'
import { join } from 'node:path'
import { edition } from './database.mjs'

const PAGE = '.next/page.html'
const REGENERATED = ', regenerated'
const MARKER = `${edition.volume}/marker`
/** The databases, those that a rollback has saved, and the peer's own records. */
const DATA = /^(rows-\d+\.db.*|rows\.tmp.*|\.upstart-saved|\.upstart-(files|release|volumes)\.json)$/

/** The page keeps its committed text, so that the page of another commit can be recognized. */
export function regeneratePage() {
  if (!readFileSync(PAGE, 'utf8').endsWith(REGENERATED)) appendFileSync(PAGE, REGENERATED)
}

export function upload(key) {
  if (edition.volume !== undefined) appendFileSync(join(edition.volume, key), key)
}

/** A command that works on a copy of the data must not get the volume. If it does, it leaves a trace there. */
export function markVolume() {
  if (existsSync(MARKER)) appendFileSync(MARKER, ' A migration has reached it.')
}

function canWriteVolume() {
  try {
    closeSync(openSync(MARKER, 'r+'))
    return true
  } catch (error) {
    if (['ENOENT', 'EROFS', 'EACCES'].includes(error.code)) return false
    throw error
  }
}

/** A directory is listed only if it is empty, which no directory of a commit is. */
function listPaths(path) {
  if (path === edition.volume || DATA.test(path)) return []
  const names = lstatSync(path).isDirectory() ? readdirSync(path) : []
  return names.length === 0 ? [path] : names.flatMap((name) => listPaths(join(path, name)))
}

function describeBlob(mode, contents) {
  const hash = createHash('sha1').update(`blob ${Buffer.byteLength(contents)}\0`)
  return `${mode} blob ${hash.update(contents).digest('hex')}`
}

function describe(path) {
  const stats = lstatSync(path)
  if (stats.isDirectory()) return 'an empty directory'
  if (stats.isSymbolicLink()) return describeBlob('120000', readlinkSync(path))
  const contents = path === PAGE ? readFileSync(path, 'utf8').replace(REGENERATED, '') : readFileSync(path)
  return describeBlob(stats.mode & 0o100 ? '100755' : '100644', contents)
}

export function describeInstallation() {
  const paths = listPaths('.')
  return {
    edition: edition.number,
    files: Object.fromEntries(paths.map((path) => [path, describe(path)])),
    modifiedAtMs: Object.fromEntries(paths.map((path) => [path, lstatSync(path).mtimeMs])),
    hasVolume: canWriteVolume()
  }
}
