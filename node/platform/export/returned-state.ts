/**
 * Imports an export into a peer (SPEC Z15). If the target is the original peer, its objects receive the data that the exported
 * services have written since the export. If the target is a peer of another fleet, its classes start with the exported state.
 * The export's data is never modified, so an interrupted copy can be repeated.
 */

import { existsSync, mkdirSync, readdirSync, realpathSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { advise, option, step, upstart } from '../../../src/remedy.ts'
import { spaceOf } from '../../../src/versions/state-store.ts'
import { isWithin } from '../../base/files/byte-paths.ts'
import { checkSources, copyInto, mirror, type Pair } from '../../base/files/mirror.ts'
import { withTemporaryDirectory } from '../../base/files/temporary-directories.ts'
import { openFilesBelow } from '../../base/os/open-files.ts'
import { processIds, readProcessLink } from '../../base/os/processes.ts'
import { filesOf, ObjectState, STATE_FILE } from '../../base/sqlite/object-state.ts'
import { ownEntries } from '../../library/forms/side-rows.ts'
import { digestOfClass } from '../../peer/bundles/packed-program.ts'
import { checkPeerExists } from '../../peer/store/data-directory.ts'
import { describeOpenFile } from '../adoption/old-service.ts'
import { checkSpace } from '../adoption/preconditions.ts'
import { blockUnits } from './blocked-units.ts'
import { groupsOf } from './entry-files.ts'
import { type ExportMetadata, mark, readExportMetadata, readMark } from './export-files.ts'
import { type HeldData, type HeldObject, readHeld } from './held-objects.ts'
import { takeOut } from './stopped-peer.ts'

const OWN = spaceOf('current', 0)

export interface ReturnInit {
  data: string
  /** The directory of the export. Its services must have stopped. */
  from: string
  /** Whether data that the peer has but the export lacks may be deleted. */
  isReplaced: boolean
  /** Whether the operator confirms that the peer's classes use the same data format as the exported classes. */
  isSameFormat?: boolean
}

/**
 * Copies the exported data into the peer, after which the peer may rejoin its fleet.
 * @returns notes, such as what was not imported and why
 * @throws Refusal
 */
export async function takeDataBack(init: ReturnInit): Promise<string[]> {
  const { data, from } = init
  checkPeerExists(data)
  const about = readExportMetadata(from)
  const held = await readHeld(data)
  if (about.peer === held.peer) {
    checkStopped(about, from)
    const pairs = ownPairs(about, held, init)
    await checkCopy(pairs)
    const notes = await blockServices(about, from)
    await copy(init, about, pairs)
    return notes
  }
  return await withTemporaryDirectory(join(tmpdir(), 'upstart-state-'), async (scratch) => {
    // Data left by an interrupted import of the same export can safely be overwritten.
    const earlier = readMark(data)
    const isReplaced = init.isReplaced || (earlier?.isHalfReturned === true && earlier.to === from)
    const found = Object.values(about.objects).map((one) =>
      otherPairs(one, about, held, { ...init, isReplaced }, scratch)
    )
    const omitted = found.filter((one) => one instanceof Refusal)
    const pairs = found.flatMap((one) => (one instanceof Refusal ? [] : one))
    if (omitted[0] !== undefined && pairs.length === 0) throw omitted[0]
    await checkCopy(pairs)
    // Take the peer out of its fleet, so that no object starts on half-copied data.
    if (!held.isAway && !takeOut(data))
      throw new Refusal('Locked', `the peer of ${data} is running`, {
        fix: 'stop the peer, then run the command again'
      })
    await copy(init, about, pairs)
    return omitted.map(({ message }) => message)
  })
}

/**
 * Lets the peer rejoin without the changes in its last export, and blocks the export's services from running again.
 * @returns notes for the operator
 * @throws Refusal
 */
export async function abandonExport(data: string): Promise<string[]> {
  const { to, services = [] } = readMark(data) ?? {}
  if (to === undefined || services.length === 0) return []
  if (!existsSync(to))
    return [
      `${to} no longer exists. If you moved the export, disable its units. Otherwise they will take over the ports of ${services.join(', ')} at the next boot`
    ]
  const about = readExportMetadata(to)
  checkStopped(about, to)
  return await blockServices(about, to)
}

async function blockServices(about: ExportMetadata, from: string): Promise<string[]> {
  const notes = await blockUnits(from, listUnits(about))
  // A service may have started just before the block.
  checkStopped(about, from)
  return notes
}

async function checkCopy(pairs: readonly Pair[]): Promise<void> {
  checkSources(pairs)
  await checkSpace(pairs.filter((one) => existsSync(one.from)))
}

async function copy({ data, from }: ReturnInit, { at }: ExportMetadata, pairs: readonly Pair[]): Promise<void> {
  const { services = [], servers = [] } = readMark(data) ?? {}
  const known = { format: 1 as const, at, to: from, services, servers }
  mark(data, { ...known, isHalfReturned: true })
  await mirror(pairs, { moves: pairs, keepsPackages: true, bases: [data, from, tmpdir()] })
  mark(data, known)
}

function checkStopped(about: ExportMetadata, from: string): void {
  const units = listUnits(about)
  const user = units.length === 0 ? undefined : findProcessUsing(realpathSync(from))
  if (user !== undefined)
    throw new Refusal('Usage', `${user} in ${from}`, {
      fix: `stop the service first: systemctl stop ${units.join(' ')}`
    })
}

const servicesOf = ({ objects }: ExportMetadata) => Object.entries(objects).filter(([, { unit }]) => unit !== null)
const listUnits = (about: ExportMetadata): string[] =>
  servicesOf(about).flatMap(([, { unit, workers = [] }]) => [unit!, ...workers])

function ownPairs(about: ExportMetadata, held: HeldData, { data, from, isReplaced }: ReturnInit): Pair[] {
  if (!held.isAway) throw new Refusal('Usage', `the peer of ${data} has not left its fleet`, { fix: 'omit --from' })
  if (servicesOf(about).length > 0 && held.incarnation !== about.incarnation && !isReplaced)
    throw new Refusal(
      'Usage',
      `${from} was exported at ${about.at}, so it lacks the data that the peer has stored since rejoining its fleet`,
      {
        fix: 'use the newest export, or omit --from. To overwrite the newer data on the peer, add --discard-changes'
      }
    )
  return servicesOf(about).map(([object, one]) => {
    const found = held.objects.find((other) => other.object === object)
    if (found?.version === one.version && found.attempt === one.attempt)
      return { from: join(from, one.data), to: filesOf(found.directory, OWN) }
    const text = `${data} has version ${found?.version ?? 0} of ${one.class}, but ${from} has version ${one.version}`
    throw new Refusal('Usage', text, { fix: 'restore a backup of the peer that matches the export' })
  })
}

/**
 * Returns the pairs for importing a class into another peer, whose code must be able to read the exported state. For a program,
 * a server or a replicated class, returns a Refusal that explains another way to import the data.
 */
function otherPairs(
  one: ExportMetadata['objects'][string],
  about: ExportMetadata,
  held: HeldData,
  { data, from, isReplaced, isSameFormat }: ReturnInit,
  scratch: string
): Pair[] | Refusal {
  const exported = join(from, one.class)
  if (one.server === true)
    return new Refusal('Usage', `${one.class} is a server, and its export belongs to another peer`, {
      fix: [
        option(
          'repair',
          null,
          step(`start ${one.unit}`),
          step(
            'import the running server, and follow the steps that this prints',
            upstart`init --server --unit ${one.unit!}`
          )
        )
      ]
    })
  if (one.unit !== null)
    return new Refusal('Usage', `${one.class} is a program, and its export belongs to another peer`, {
      fix: advise('repair', 'import it as a service', upstart`init --code ${exported}`)
    })
  if (!existsSync(join(exported, STATE_FILE)))
    throw new Refusal('Usage', `${join(exported, STATE_FILE)} is missing, so nothing was copied`, {
      fix: 'copy the whole export to this host'
    })
  const state = extractOwnEntries(exported, join(scratch, one.class))
  if (state === undefined)
    return new Refusal('Usage', `${one.class} is replicated, and its stored votes are valid only in the old group`, {
      fix: `load the values from ${join(exported, 'entries.jsonl')} by calling the methods of the class`
    })
  const found = held.objects.find(({ className }) => className === one.class)
  if (found === undefined)
    throw new Refusal('Usage', `the peer of ${data} has no class ${one.class}`, {
      fix: `inject an upgrade that adds the class, using the code from the exported version ${one.version}. Stop the peer once the class is running`
    })
  if (isSameFormat !== true) checkFormat(one, found, about.fleet === held.fleet)
  const files = filesOf(found.directory, OWN)
  const present = {
    entries: countEntries(found.directory, join(scratch, `${one.class}-present`)),
    files: existsSync(files) ? readdirSync(files).length : 0
  }
  for (const [what, count] of Object.entries(present))
    if (count > 0 && !isReplaced)
      throw new Refusal('Usage', `${one.class} has ${count} ${what} on this peer that the import would delete`, {
        fix: 'add --discard-changes if they are no longer needed'
      })
  return [
    { from: state, to: join(found.directory, STATE_FILE) },
    { from: `${state}-wal`, to: join(found.directory, `${STATE_FILE}-wal`), isOptional: true },
    { from: join(from, one.data), to: files, isOptional: true }
  ]
}

/**
 * Checks that the class can read the exported data. Version numbers are meaningful only within one fleet, so across fleets the
 * code must match.
 * @throws Refusal
 */
function checkFormat(exported: ExportMetadata['objects'][string], found: HeldObject, isSameFleet: boolean): void {
  const { class: name, version, code } = exported
  if (isSameFleet && version === found.version) return
  // The exports of earlier releases do not identify the code.
  if (
    code === undefined ? version === 1 && found.version === 1 : code === digestOfClass(join(found.bundle, found.module))
  )
    return
  const difference = code === undefined ? 'may have different code' : 'has different code'
  throw new Refusal(
    'Usage',
    `the export contains data from version ${version} of ${name}, but version ${found.version} on this peer ${difference} and could misread that data. Nothing was copied`,
    {
      fix: `import the data into a peer that runs the code of the exported version, and upgrade that peer afterwards. If both versions store their data in the same format, add --same-format instead`
    }
  )
}

/** Opens a copy of a store, because opening a store writes to it. */
function openCopy(directory: string, scratch: string): ObjectState {
  mkdirSync(scratch)
  for (const name of [STATE_FILE, `${STATE_FILE}-wal`])
    copyInto(join(directory, name), join(scratch, name), { isFollowed: () => true, isGuarded: true })
  return new ObjectState(scratch, { bulk: true })
}

function countEntries(attempt: string, scratch: string): number {
  using state = openCopy(attempt, scratch)
  return [...ownEntries(state.space(OWN))].length
}

/**
 * Builds a store with only the class's own entries. Data for other versions is dropped, because version numbers mean something
 * else in the new fleet.
 * @returns the path of the new store, or undefined for a replicated class
 */
function extractOwnEntries(exported: string, scratch: string): string | undefined {
  using old = openCopy(exported, `${scratch}-old`)
  using state = new ObjectState(scratch, { bulk: true })
  if (groupsOf(old.space(OWN)).length > 0) return undefined
  for (const [key, value] of ownEntries(old.space(OWN))) state.space(OWN).put(key, value)
  state.close()
  return join(scratch, STATE_FILE)
}

/** Describes a process that is using the directory. Working directories are checked too, because a service may have no file open. */
function findProcessUsing(directory: string): string | undefined {
  const [opened] = openFilesBelow([directory])
  if (opened !== undefined) return describeOpenFile(opened)
  const pid = processIds().find((one) => one !== process.pid && isWithin(readProcessLink(one, 'cwd'), directory))
  return pid === undefined ? undefined : `process ${pid} is running`
}
