/** Builds an application, and turns its directory into the files and the description of a release. It needs no fleet. */
import { existsSync } from 'node:fs'
import { isAbsolute, join, normalize } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { shortenAtWord } from '../../../src/format.ts'
import type { RemedyStep } from '../../../src/remedy.ts'
import { quoted } from '../../../src/shell-words.ts'
import { findNeededPrograms } from '../../base/os/shell-line.ts'
import { PROGRAM } from '../pack/checks/secrets.ts'
import type { FoundFile } from '../pack/programs/file-trees.ts'
import { findStarted } from '../pack/programs/started-program.ts'
import { watchBuild } from './build-changes.ts'
import { type BuildOutput, runBuild } from './build-command.ts'
import { chooseBuildPath } from './build-node.ts'
import { describeRecentChanges } from './contained-changes.ts'
import { Checkout, type Commit } from './git.ts'
import { type Predecessor, packInitialFiles } from './initial-files.ts'
import type { ReleaseRecord } from './packed-release.ts'
import { hashFiles } from './release-archive.ts'
import type { ReleaseFile } from './release-files.ts'
import { listWorkers, type ServiceFile } from './service-file.ts'
import { checkAssets } from './shipped-assets.ts'
import { collectFiles } from './shipped-files.ts'
import { refuseUnchosen } from './unchosen-files.ts'

export interface ReleaseContents {
  /** Each directory comes before its entries. */
  files: ReleaseFile[]
  /** The hash of their paths, permissions and contents. */
  sha256: string
  checkout: Checkout | undefined
  commit: Pick<Commit, 'hash'> | undefined
  /**
   * Set if another fleet has provided the files. The checkout may then have another commit, or lack this one. A change of the checkout
   * reaches the release only through the steps in `retest`.
   */
  promotion?: { retest: readonly RemedyStep[] }
  hasUncommitted: boolean
  /** Set if the build has made all of those changes. */
  isChangedByBuild?: true | undefined
  /** What the next release needs to know about this one, because its clone may lack the commit. */
  forSuccessor: Pick<ReleaseRecord, 'initial' | 'recent'>
  /** What `status` and `history` show for the release. */
  description: string
  notes: string[]
}

const SHORT_HASH = 7
const MAX_SUBJECT = 200

export const shortCommit = (commit: string): string => commit.slice(0, SHORT_HASH)

/** Whether the description of a version says that it was deployed from a commit. It is signed, and outlives the version's bundle. */
export const namesCommit = (description: string, commit: string): boolean =>
  description.split(' ', 1)[0] === shortCommit(commit)

/** Reads the start of a commit's hash from the description of a release. */
export function readCommitOf(description: string): { hash: string; hasUncommitted: boolean } | undefined {
  const [, hash, changes] = /^([0-9a-f]{7})( with uncommitted changes)?(?: |$)/.exec(description) ?? []
  return hash === undefined ? undefined : { hash, hasUncommitted: changes !== undefined }
}

function describe(commit: Commit | undefined, hasUncommitted: boolean, sha256: string): string {
  if (commit === undefined) return `files ${shortCommit(sha256)}, not from a commit`
  const subject = shortenAtWord(commit.subject.replaceAll(/\p{Cc}/gu, ' '), MAX_SUBJECT).toWellFormed()
  return `${shortCommit(commit.hash)}${hasUncommitted ? ' with uncommitted changes' : ''} ${subject}`.trim()
}

/** Lists the files of the application without which a shell line certainly fails, and whether each has to be executable. */
function listNeededFiles(line: string): { path: string; isRun: boolean }[] {
  const programs = findNeededPrograms(['sh', '-c', line])
    .filter(({ name, isAfterOthers }) => name.includes('/') && !isAfterOthers)
    .map(({ name }) => ({ path: name, isRun: true }))
  // Only in the simplest lines is the word after the interpreter certainly a script in this directory.
  const { code = '', kind } = findStarted(line) ?? {}
  const isScript = kind === 'script' && PROGRAM.test(code) && line.split(' ')[1] === code
  const needed = isScript ? [...programs, { path: code, isRun: false }] : programs
  return needed.filter(({ path }) => !isAbsolute(path)).map((one) => ({ ...one, path: normalize(one.path) }))
}

/** @throws Refusal if a command starts a file of the application that the hosts would not have, or could not run */
function checkCommands({ settings, directory, placeOf }: ServiceFile, files: readonly FoundFile[]): void {
  const lines = [
    ['node', settings.node === undefined ? '' : quoted(settings.node.path)] as const,
    ...(['command', 'migrate', 'migrateOnce', 'revert', 'health'] as const).map(
      (key) => [key, settings[key] ?? ''] as const
    ),
    ...listWorkers(settings).map(({ command }) => ['workers', command] as const)
  ]
  for (const [key, line] of lines)
    for (const { path, isRun } of listNeededFiles(line)) {
      const found = files.find(
        (one) => one.path === path || (one.type === 'symlink' && path.startsWith(`${one.path}/`))
      )
      if (found !== undefined && (!isRun || (found.mode & 0o100) !== 0)) continue
      const [problem, fix] =
        found !== undefined
          ? ['is not executable', `run "chmod +x ${path}", and commit it after "git add --chmod=+x ${path}"`]
          : existsSync(join(directory, path))
            ? ['is not among the shipped files', 'add it to "include", or remove it from "exclude"']
            : ['does not exist', `correct the ${key === 'node' ? 'path' : 'command'}, or let "build" create the file`]
      throw new Refusal('Usage', `${placeOf(key)}: ${key}: ${path} ${problem}`, { fix })
    }
}

/** @param previous undefined for the first release of a service */
export async function buildContents(
  service: ServiceFile,
  output: BuildOutput,
  previous?: Predecessor
): Promise<ReleaseContents> {
  const { directory, settings } = service
  const checkout = await Checkout.find(directory)
  const commit = await checkout?.readCommit()
  const build = checkout && settings.build !== undefined ? await watchBuild(checkout, commit?.hash ?? '') : undefined
  if (settings.build !== undefined) await runBuild(settings.build, directory, chooseBuildPath(service), output)
  output.begin?.('reading the files')
  const shipped = await collectFiles(service, checkout, commit?.hash)
  const hasUncommitted = shipped.uncommitted.length > 0
  const { untracked, ignored } = shipped.unchosen
  // The build's files are remembered before a refusal, because the next build finds them in the work tree.
  const isAllOfBuild = await build?.claim(commit === undefined ? untracked : shipped.uncommitted)
  const isChangedByBuild = hasUncommitted && isAllOfBuild ? true : undefined
  refuseUnchosen({ untracked: untracked.filter((path) => build?.hasCreated(path) !== true), ignored })
  checkCommands(service, shipped.files)
  const initial = await packInitialFiles(shipped.initial, checkout, previous)
  const files = [...initial.files, ...shipped.files]
  const sha256 = hashFiles(files)
  const description = describe(commit, hasUncommitted, sha256)
  const recent = commit && (await describeRecentChanges(checkout!, commit.hash))
  const forSuccessor = { initial: initial.record, recent }
  const notes = [...service.warnings, ...shipped.notes, ...initial.notes, ...checkAssets(service, shipped.files)]
  return { files, sha256, checkout, commit, hasUncommitted, isChangedByBuild, forSuccessor, description, notes }
}
