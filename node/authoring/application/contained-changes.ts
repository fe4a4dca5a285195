/**
 * Tells whether a commit contains the changes of the running one, although it does not descend from it, as after a squash merge or a
 * rebase (SPEC U33). A clone often lacks the running commit by then, so each release records what its latest commits have changed.
 */
import { hash } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { askGit, type Checkout, isRegular, listFromGit, listTree, readBlobs, resolveCommit, runGit } from './git.ts'
import type { ReleaseRecord } from './packed-release.ts'

export type RecentChanges = NonNullable<ReleaseRecord['recent']>

/** The record is in every bundle, so it covers a branch of the usual size and no more. */
const MAX_COMMITS = 50
const MAX_FILES = 500
/** How much of this clone's history is searched, in all and for one file. */
const MAX_SEARCHED = 10_000
const MAX_MERGES = 50
/** How many commits are searched for a change that was reverted later. */
const MAX_REVERTIBLE = 200
const KEY_DIGITS = 16
/** A file's state is its mode and the id of its contents, or this. */
const ABSENT = ''
/** `merge-file` exits with the number of conflicts, or with this if a file is binary. */
const MAX_CONFLICTS = 127
const BINARY = 255

/** Peers need not learn the names of files that are not shipped. */
const keyOf = (path: string): string => hash('sha256', path).slice(0, KEY_DIGITS)

interface Change {
  commit: string
  key: string
  path: string
  before: string
  state: string
}

/** @param lines each has a commit, and optionally the commit to compare it with instead of its parents */
async function listChanges(top: string, lines: readonly string[]): Promise<Change[]> {
  const command = ['diff-tree', '--stdin', '-r', '-m', '-z', '--no-renames', '--ignore-submodules=none']
  const fields = (await listFromGit(top, command, lines.map((line) => `${line}\n`).join(''))).values()
  const changes: Change[] = []
  let commit = ''
  for (const field of fields) {
    if (!field.startsWith(':')) {
      commit = field
      continue
    }
    const [oldMode, mode, oldId, id, status] = field.slice(1).split(' ')
    const path = fields.next().value!
    const before = status === 'A' ? ABSENT : `${oldMode} ${oldId}`
    changes.push({ commit, key: keyOf(path), path, before, state: status === 'D' ? ABSENT : `${mode} ${id}` })
  }
  return changes
}

async function listCommits(top: string, ...args: string[]): Promise<string[]> {
  const output = await askGit(top, 'rev-list', ...args, '--')
  return output ? output.split('\n') : []
}

/** Returns the nearest ancestors of a commit, and its state of each file that has changed since the oldest of them. */
export async function describeRecentChanges({ top }: Checkout, commit: string): Promise<RecentChanges> {
  const line = await listCommits(top, '--first-parent', `--max-count=${MAX_COMMITS + 1}`, commit)
  const steps = line.slice(1).map((parent, index) => [line[index]!, parent] as const)
  const changes = await listChanges(
    top,
    steps.map((step) => step.join(' '))
  )
  const byCommit = Map.groupBy(changes, (change) => change.commit)
  const files = new Map<string, string>()
  const ancestors: string[] = []
  for (const [child, parent] of steps) {
    const further = (byCommit.get(child) ?? []).filter(({ key }) => !files.has(key))
    if (files.size + further.length > MAX_FILES) break
    for (const { key, state } of further) files.set(key, state)
    ancestors.push(parent)
  }
  return { ancestors, files: Object.fromEntries(files) }
}

/** Returns a commit that both sides have, and the running state of at least the files that have changed since. */
async function findBase(
  top: string,
  { commit, recent }: RunningCommit,
  own: string
): Promise<{ base: string; files: [key: string, state: string][] } | undefined> {
  const base = (await resolveCommit(top, commit)) && (await askGit(top, 'merge-base', commit, own))
  if (base !== undefined)
    return { base, files: (await listChanges(top, [`${commit} ${base}`])).map(({ key, state }) => [key, state]) }
  if (recent === undefined) return undefined
  const history = new Set(await listCommits(top, `--max-count=${MAX_SEARCHED}`, own))
  const shared = recent.ancestors.find((one) => history.has(one))
  return shared === undefined ? undefined : { base: shared, files: Object.entries(recent.files) }
}

/** Whether merging the change from `base` to `theirs` leaves `ours` as it is. */
function isMergedInto(top: string, ours: Uint8Array, base: Uint8Array, theirs: Uint8Array): Promise<boolean> {
  return withScratchDirectory('merge', async (scratch) => {
    const paths = ['ours', 'base', 'theirs'].map((name) => join(scratch, name))
    await Promise.all([ours, base, theirs].map((contents, index) => writeFile(paths[index]!, contents)))
    const isNo = (code: number): boolean => code <= MAX_CONFLICTS || code === BINARY
    const merged = await runGit(top, ['merge-file', '--stdout', '--quiet', ...paths], { isNo })
    return merged?.equals(ours) === true
  })
}

function parseState(state: string): { mode: string; id: string } {
  const [mode = '', id = ''] = state.split(' ')
  return { mode, id }
}

/** Whether one of our states of a file has their change, in addition to changes of its own. */
async function hasChangeAmongOthers(
  top: string,
  states: { base: string; theirs: string; ours: readonly string[] },
  running: RunningCommit
): Promise<boolean> {
  const base = parseState(states.base)
  const theirs = parseState(states.theirs)
  if (!isRegular(base.mode) || !isRegular(theirs.mode)) return false
  const hasTheirMode = (mode: string): boolean => (theirs.mode === base.mode ? isRegular(mode) : mode === theirs.mode)
  const candidates = states.ours.map(parseState).filter(({ mode }) => hasTheirMode(mode))
  const ids = candidates.slice(0, MAX_MERGES).map(({ id }) => id)
  if (ids.length === 0) return false
  const blobs = await readBlobs(top, [base.id, theirs.id, ...ids])
  const before = blobs.get(base.id)
  const after = blobs.get(theirs.id) ?? (await running.findShipped(theirs.id))
  if (before === undefined || after === undefined) return false
  for (const id of ids) if (blobs.has(id) && (await isMergedInto(top, blobs.get(id)!, before, after))) return true
  return false
}

async function readStates(top: string, commit: string): Promise<Map<string, string>> {
  const tree = await listTree(top, commit)
  return new Map([...tree].map(([path, { mode, id }]) => [keyOf(path), `${mode} ${id}`]))
}

export interface RunningCommit {
  commit: string
  recent: RecentChanges | undefined
  /** Returns the contents with this id, if the running release has shipped them. */
  findShipped(id: string): Promise<Uint8Array | undefined>
}

/**
 * As after a merge, it is enough that the history has had each change, because a later commit may build on it or revert it.
 * @returns undefined if the two commits have no ancestor in common that this clone could know of
 */
export async function containsChanges(
  { top }: Checkout,
  own: string,
  running: RunningCommit
): Promise<boolean | undefined> {
  const found = await findBase(top, running, own)
  if (found === undefined) return undefined
  const before = await readStates(top, found.base)
  const since = await listCommits(top, '--reverse', `--max-count=${MAX_SEARCHED}`, `${found.base}..${own}`)
  const history = new Map<string, Set<string>>()
  for (const { key, state } of await listChanges(top, since))
    history.getOrInsertComputed(key, () => new Set()).add(state)
  for (const [key, theirs] of found.files) {
    const base = before.get(key) ?? ABSENT
    const ours = [...(history.get(key) ?? [])]
    if (theirs === base || ours.includes(theirs)) continue
    if (!(await hasChangeAmongOthers(top, { base, theirs, ours }, running))) return false
  }
  return true
}

/**
 * Returns a file in which `own` has taken back a change of a release, although its history contains that release. It compares the
 * contents, because a revert may be made by hand, or be squashed with other changes.
 * @param since a commit whose changes do not count
 */
export async function findRevertedFile(
  { top }: Checkout,
  own: string,
  released: RunningCommit,
  since: string | undefined
): Promise<string | undefined> {
  const found = await findBase(top, released, own)
  if (found === undefined) return undefined
  const theirs = new Map([...(await readStates(top, found.base)), ...found.files])
  const ours = await readStates(top, own)
  const contents = new Set(ours.values())
  const known = since === undefined ? undefined : await resolveCommit(top, since)
  const commits = await listCommits(
    top,
    `--max-count=${MAX_REVERTIBLE}`,
    known === undefined ? own : `${known}..${own}`
  )
  const hasChange = async (state: string, base: string, changed: string): Promise<boolean> =>
    state === changed || (await hasChangeAmongOthers(top, { base, theirs: changed, ours: [state] }, released))
  for (const { key, path, before, state } of await listChanges(top, commits)) {
    const shipped = theirs.get(key) ?? ABSENT
    const current = ours.get(key) ?? ABSENT
    const isMoved = current === ABSENT && contents.has(shipped)
    if (current === shipped || isMoved) continue
    if ((await hasChange(current, state, before)) && (await hasChange(shipped, before, state))) return path
  }
  return undefined
}
