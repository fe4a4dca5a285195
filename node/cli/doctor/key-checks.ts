/** The `doctor` check for private keys that have reached the git repository of a fleet (SPEC C84). */
import { existsSync, statSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { option, step, system } from '../../../src/remedy.ts'
import { askGit, isBlob, listFromGit, measureBlobs, readBlobs } from '../../authoring/application/git.ts'
import { secretIn } from '../../authoring/pack/checks/secrets.ts'
import { findInWorkTree } from '../../peer/keys/work-tree.ts'
import type { FleetContext } from '../context/context-file.ts'
import { bad, type Finding, poor } from './finding.ts'

const ABOUT = 'keys'
/** A practice fleet keeps large files next to its keys. */
const MAX_KEY_BYTES = 4096
const REPLACE = option(
  'repair',
  'if a commit with the key has left this machine',
  step('replace the key, as docs/tasks/keys.md describes')
)

interface Stored {
  /** The path from the top of the work tree. */
  path: string
  /** The id of the contents in the repository. */
  id: string
}

async function selectKeys<File extends Stored>(top: string, files: readonly File[]): Promise<File[]> {
  const sizes = await measureBlobs(
    top,
    files.map(({ id }) => id)
  )
  const small = files.filter((_, at) => sizes[at]! <= MAX_KEY_BYTES)
  const blobs = await readBlobs(
    top,
    small.map(({ id }) => id)
  )
  return small.filter(({ path, id }) => blobs.has(id) && secretIn(path, blobs.get(id)!)?.kind === 'key')
}

async function listIndexed(top: string, patterns: readonly string[]): Promise<Stored[]> {
  const lines = await listFromGit(top, ['ls-files', '--stage', '-z', '--', ...patterns])
  return lines.map((line) => ({ path: line.slice(line.indexOf('\t') + 1), id: line.split(' ')[1]! }))
}

/** Lists what the commits of any branch have added. Each change is a line with its ids, followed by its path. */
async function listCommitted(top: string, patterns: readonly string[]): Promise<Stored[]> {
  const format = ['--format=', '--no-show-signature', '--raw', '--no-abbrev', '--no-renames', '-z', '--diff-filter=AM']
  const fields = await listFromGit(top, ['log', '--all', '--full-history', ...format, '--', ...patterns])
  return fields.flatMap((field, at) => (at % 2 === 0 ? [{ path: fields[at + 1]!, id: field.split(' ')[3]! }] : []))
}

/** A key that has been replaced may stay in the history. */
async function isInUse(top: string, { path, id }: Stored): Promise<boolean> {
  const file = join(top, path)
  return existsSync(file) && statSync(file).isFile() && isBlob(await readFile(file), id)
}

async function examine(top: string, patterns: readonly string[]): Promise<Finding[]> {
  const locate = ({ path }: Stored): string => relative('.', join(top, path))
  const tracked = (await selectKeys(top, await listIndexed(top, patterns))).map(locate)
  const findings = tracked.map((path) =>
    bad(ABOUT, `git tracks the private key ${path}`, [
      option('repair', null, step('remove it from the index', system`git rm --cached --force -- ${path}`)),
      REPLACE
    ])
  )
  for (const key of await selectKeys(top, await listCommitted(top, patterns))) {
    if (tracked.includes(locate(key)) || !(await isInUse(top, key))) continue
    tracked.push(locate(key))
    const search = ['--all', '--format=%h', '--no-show-signature', '--diff-filter=AM', `--find-object=${key.id}`]
    const [commit] = (await askGit(top, 'log', ...search))!.split('\n')
    const rewrite = option('repair', 'otherwise', step('remove the key from that commit and the later ones'))
    findings.push(bad(ABOUT, `commit ${commit} contains the private key ${locate(key)}`, [REPLACE, rewrite]))
  }
  return findings
}

/** Looks at the fleet's directory and at the keys that the context file lists. It reports only problems. */
export async function keyFindings(context: FleetContext): Promise<Finding[]> {
  const places = [context.pathOf(''), ...context.privateFiles].flatMap((path) => findInWorkTree(path) ?? [])
  const findings: Finding[] = []
  for (const [top, inside] of Map.groupBy(places, ({ top }) => top)) {
    const patterns = inside.map(({ inner }) => `:(literal)${inner}`)
    const found = await examine(top, patterns).catch(toRefusal)
    if (found instanceof Refusal) findings.push(poor(ABOUT, found.problem, 'make "git status" work there'))
    else findings.push(...found)
  }
  return findings
}
