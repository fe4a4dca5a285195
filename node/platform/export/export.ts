/**
 * Exports a peer's objects so that they can be used without the peer (SPEC Z12). A program becomes a standalone service with
 * its data and a systemd unit. The state of a class is written as files. The data is copied while the objects are serving, and
 * again after they have stopped.
 */

import { chmodSync, existsSync, lchownSync, mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { dirname, isAbsolute, join } from 'node:path'
import { attempt, Refusal } from '../../../src/errors.ts'
import { decodeModule } from '../../../src/upgrade/module-names.ts'
import { spaceOf } from '../../../src/versions/state-store.ts'
import type { Mirrored } from '../../base/files/copy-pass.ts'
import { giveTree, move } from '../../base/files/directories.ts'
import { syncTree } from '../../base/files/file-sync.ts'
import { catchUp, copyTree, mirror, type Pair } from '../../base/files/mirror.ts'
import type { Owner } from '../../base/files/owner-rights.ts'
import { removeFile, removeTree, removeTreeSync } from '../../base/files/removed-trees.ts'
import { packagesIn } from '../../base/files/state-files.ts'
import { isExecutable } from '../../base/os/processes.ts'
import { nameOfUser } from '../../base/os/user-names.ts'
import { DatabaseTracker } from '../../base/sqlite/database-tracker.ts'
import { filesOf, STATE_FILE } from '../../base/sqlite/object-state.ts'
import { installerOf } from '../../library/program/installation.ts'
import { RECORD } from '../../library/program/installation-record.ts'
import { digestOfClass, type PackedProgram, programIn, serverIn } from '../../peer/bundles/packed-program.ts'
import type { PackedServer } from '../../peer/process-protocol/packed-server.ts'
import { directoryOf } from '../../peer/store/adoption-directory.ts'
import { readJournal } from '../adoption/journal.ts'
import { checkSpace } from '../adoption/preconditions.ts'
import { linkVolumes } from '../applications/sandbox/volume-links.ts'
import { listUnreadable } from './account-access.ts'
import { type WrittenEntries, writeEntries } from './entry-files.ts'
import { ExportDraft, STORES } from './export-draft.ts'
import { type ExportMetadata, mark, writeExportMetadata } from './export-files.ts'
import { checkExportable, type HeldData, type HeldObject, readHeld } from './held-objects.ts'
import { type ClassCode, convertValues } from './replicated-values.ts'
import { missingFiles } from './server-files.ts'
import { buildProgramUnit, buildServerUnit, type ServiceUnit } from './service-unit.ts'

export interface ExportInit {
  /** The data directory of the peer. */
  data: string
  /** The directory to write. */
  to: string
  /** Returns the port on which clients currently reach a version of a class. */
  ports(className: string, version: number): number | undefined
  say(text: string): void
}

export interface ExportedObject {
  className: string
  version: number
  /** The absolute path of the unit file, or null if the object is neither a program nor a server. */
  unit: string | null
  /** The absolute paths of the units of an application's workers. Omitted if there are none. */
  workers?: string[]
  /** The port that the service will listen on, or null if it uses a Unix socket or does not listen. */
  port: number | null
  /** For a class, the number of exported entries. */
  entries: number
  /** For a server, maps each port that the peer held to the port that clients must use now. */
  ports?: Record<number, number>
}

export interface Exported {
  objects: ExportedObject[]
  notes: string[]
}

interface Plan {
  held: HeldObject
  program: PackedProgram | undefined
  server: PackedServer | undefined
  /** The object's directory in the draft. */
  directory: string
  owner: Owner | undefined
  pairs: Pair[]
}

/**
 * One run of an export. `copyAhead` runs while the peer is still in its fleet, and `complete` runs after the peer has left. The
 * target directory appears only when the export is complete and durable.
 */
export class Export {
  readonly draft: ExportDraft
  readonly #init: ExportInit
  readonly #databases = new DatabaseTracker()

  constructor(init: ExportInit) {
    this.#init = init
    this.draft = new ExportDraft(init.data, init.to)
  }

  /**
   * Copies the data and verifies the export before the peer leaves the fleet, so that little work remains afterwards and little
   * can still fail.
   * @throws Refusal
   */
  async copyAhead(): Promise<void> {
    const { data, say } = this.#init
    await checkExportable(data)
    const held = await readHeld(data)
    await this.draft.prepare(held, this.#init.ports)
    const plans = this.#plansOf(held)
    await checkSpace(plans.flatMap(({ pairs }) => pairs.filter(({ from }) => existsSync(from))))
    say('copying the data before the peer leaves')
    await catchUp(await this.#copy(plans), () => this.#copy(plans))
    // Copy the packages now, because they take a long time and do not change.
    for (const plan of plans) await this.#completeFiles(plan)
    this.draft.saveProgress()
    const [obstacle] = plans.flatMap((plan) => this.#verify(plan, held))
    if (obstacle !== undefined)
      throw new Refusal('Usage', `${obstacle}. The peer has not left`, {
        fix: 'fix the cause, then run the command again'
      })
  }

  /** Completes the export after the peer has left and its objects have stopped. @throws Refusal */
  async complete(): Promise<Exported> {
    const { data, to, say } = this.#init
    const held = await readHeld(data)
    checkAway(data, held, held)
    await checkExportable(data)
    await this.draft.prepare(held, this.#init.ports)
    const plans = this.#plansOf(held)
    say('copying what has changed')
    const { leftOut, unkept, compared } = await this.#copy(plans)
    void this.#databases.close()
    const at = new Date().toISOString()
    const about: ExportMetadata = {
      format: 1,
      at,
      peer: held.peer,
      fleet: held.fleet,
      incarnation: held.incarnation,
      objects: {}
    }
    const notes = [...leftOut.map((path) => `${path} is not a regular file and was not copied`), ...unkept, ...compared]
    const objects: ExportedObject[] = []
    for (const plan of plans) {
      await this.#completeFiles(plan)
      objects.push(this.#write(plan, held, about, notes))
      // Keep the files private. Until now, only the mode of the data directory has protected them from other users.
      chmodSync(plan.directory, 0o700)
    }
    await removeTree(join(this.draft.path, STORES))
    writeExportMetadata(this.draft.path, about)
    await syncTree(this.draft.path)
    checkAway(data, held, await readHeld(data))
    const services = objects.flatMap(({ className, unit }) => (unit === null ? [] : [className]))
    const servers = held.objects.flatMap(({ className, isServer }) => (isServer ? [className] : []))
    mark(data, { format: 1, at, to, services, ...(servers.length === 0 ? {} : { servers }) })
    this.draft.publish()
    return { objects, notes }
  }

  #plansOf({ objects, isAway }: HeldData): Plan[] {
    return objects.map((held) => {
      const { className, directory: attempt, bundle, module } = held
      const server = held.isServer ? serverIn(join(bundle, module)) : undefined
      const program = held.isServer ? undefined : programIn(join(bundle, module))
      const directory = join(this.draft.path, className)
      const owner = this.#ownerOf(held)
      const own = filesOf(attempt, spaceOf('current', 0))
      const pair = (from: string, to: string): Pair => ({ from, to, isOptional: true, ...(owner && { owner }) })
      // The directory may be missing until the peer has left, because a migration may still replace it.
      if (server !== undefined)
        return { held, program, server, directory, owner, pairs: [{ ...pair(own, directory), isOptional: !isAway }] }
      const packages = (program?.packed?.trees ?? []).map((tree) =>
        pair(join(packagesIn(attempt), 'files', tree), join(directory, tree))
      )
      const state = program === undefined ? 'files' : 'state'
      const pairs =
        program?.program.directory === undefined
          ? [pair(own, join(directory, state))]
          : [pair(own, directory), ...packages]
      for (const name of [STATE_FILE, `${STATE_FILE}-wal`])
        pairs.push({ from: join(attempt, name), to: join(this.draft.path, STORES, className, name), isOptional: true })
      return { held, program, server, directory, owner, pairs }
    })
  }

  /** Returns the user for an exported program. This is the user that ran the program before its adoption, or else the peer's user. */
  #ownerOf({ object }: HeldObject): Owner | undefined {
    const { data } = this.#init
    if (process.geteuid?.() !== 0) return undefined
    const { uid, gid } = statSync(data)
    const journal = existsSync(directoryOf(data, object)) ? readJournal(data, object)?.journal : undefined
    return journal?.owner ?? { uid, gid }
  }

  async #copy(plans: readonly Plan[]): Promise<Mirrored> {
    const { data, to } = this.#init
    // Redirect absolute symlinks that point into the state, so that they point to the state's final location in the export.
    const moves = plans.flatMap(({ pairs: [state] }) => [
      { from: state!.from, to: state!.to.replace(this.draft.path, () => to) }
    ])
    const pairs = plans.flatMap((one) => one.pairs)
    const known = { copied: this.draft.copied, tracker: this.#databases }
    return await mirror(pairs, { moves, keepsPackages: true, bases: [data, dirname(to)], ...known })
  }

  /** Adds the files of a program or server that are not part of its state. */
  async #completeFiles(plan: Plan): Promise<void> {
    const { held, program, server, directory, owner } = plan
    if (program !== undefined && program.program.directory === undefined) await installProgram(plan, program)
    if (server === undefined) return
    const pairs = await missingFiles(server, directory, join(this.draft.path, STORES, `${held.className}.unpacked`))
    await mirror(pairs, { bases: [this.draft.path], ...(owner && { owner }) })
  }

  #codeOf({ className, bundle, module }: HeldObject): ClassCode {
    const { uid, gid } = statSync(this.#init.data)
    return { className, module: join(bundle, module), owner: process.geteuid?.() === 0 ? { uid, gid } : undefined }
  }

  /** Returns the unit of a program or server together with the path of its data in the export, or undefined for a class. */
  #buildUnit(
    { held, program, server, owner }: Plan,
    { peer, group, labels }: HeldData
  ): [ServiceUnit, string] | undefined {
    const { className: name, version } = held
    const { to, ports } = this.#init
    const home = join(to, name)
    const init = { name, version, peer, group, exported: to, directory: home, state: home, user: findUserName(owner) }
    if (server !== undefined) return [buildServerUnit(init, server.recipe), name]
    if (program === undefined) return undefined
    // After a rollback, clients still use the listener of the version that the rollback restored.
    const port = ports(name, version) ?? ports(name, decodeModule(held.module).repeats ?? version)
    const own = { ...init, program: program.program, port, labels }
    if (program.program.directory !== undefined) return [buildProgramUnit(own), name]
    return [
      buildProgramUnit({ ...own, directory: join(home, 'program'), state: join(home, 'state') }),
      join(name, 'state')
    ]
  }

  /** Returns the reasons why the exported service could not start. @throws Refusal if the code that converts a class's values cannot run */
  #verify(plan: Plan, peer: HeldData): string[] {
    const [unit] = this.#buildUnit(plan, peer) ?? []
    const { className, isReplicated } = plan.held
    if (unit === undefined) {
      if (isReplicated) convertValues(this.#codeOf(plan.held), [])
      return []
    }
    const missing = [unit, ...(unit.workers ?? [])].flatMap(({ program }) => {
      const inDraft = program.replace(`${this.#init.to}/`, () => `${this.draft.path}/`)
      return isAbsolute(inDraft) && isExecutable(inDraft) ? [] : [`there is no program ${program}`]
    })
    const unreadable = this.#listUnreadable(plan)
    return [...missing, ...unreadable, ...unit.obstacles].map(
      (cause) => `the exported unit of ${className} cannot start: ${cause}`
    )
  }

  /** Finds the host's files that the peer's account can read, but the account of the unit cannot. */
  #listUnreadable({ held, owner, server, program }: Plan): string[] {
    const { uid, gid } = statSync(this.#init.data)
    if (owner === undefined || owner.uid === uid) return []
    // systemd reads the environment file as root.
    const environment = (server?.recipe ?? program?.program)?.environment?.file
    const paths = held.neededFiles.filter((path) => path !== environment && existsSync(path))
    const ofPeer = listUnreadable(paths, { uid, gid })
    return listUnreadable(paths, owner)
      .filter((path) => !ofPeer.includes(path))
      .map(
        (path) =>
          `it runs as ${findUserName(owner)}, like the service before its adoption, and that account cannot read ${path}`
      )
  }

  #write(plan: Plan, peer: HeldData, about: ExportMetadata, notes: string[]): ExportedObject {
    const { held, server, directory } = plan
    const { object, className, version, attempt } = held
    const of = { class: className, version, attempt }
    const written = server === undefined ? this.#writeEntries(plan) : undefined
    if (written !== undefined) notes.push(...describeEntries(className, written))
    const [unit, data] = this.#buildUnit(plan, peer) ?? []
    if (unit === undefined) {
      const code = digestOfClass(join(held.bundle, held.module))
      about.objects[object] = { ...of, data: join(className, 'files'), unit: null, code }
      return { className, version, unit: null, port: null, entries: written!.entries }
    }
    if (data === className) removeFile(join(directory, RECORD))
    notes.push(...attachVolumes(plan))
    for (const { file, text, variables } of [unit, ...(unit.workers ?? [])]) {
      writeFileSync(join(this.draft.path, file), text)
      if (variables !== undefined) writeFileSync(join(this.draft.path, variables.file), variables.text, { mode: 0o600 })
    }
    const workers = unit.workers?.length ? unit.workers.map(({ file }) => file) : undefined
    // The peer has already left, so report problems as notes. Failing now would leave the operator without the exported data.
    notes.push(...this.#verify(plan, peer), ...unit.notes)
    about.objects[object] = {
      ...of,
      data: data!,
      unit: unit.file,
      ...(workers && { workers }),
      ...(server && { server: true })
    }
    const exported = { className, version, unit: join(this.#init.to, unit.file), port: unit.port, entries: 0 }
    if (server !== undefined) return { ...exported, ports: server.recipe.ports }
    return { ...exported, ...(workers && { workers: workers.map((file) => join(this.#init.to, file)) }) }
  }

  #writeEntries({ held, program, directory }: Plan) {
    const { className, version } = held
    const store = join(this.draft.path, STORES, className)
    const file = program === undefined ? join(className, 'other-versions.jsonl') : `${className}.other-versions.jsonl`
    if (program === undefined) {
      mkdirSync(directory, { recursive: true })
      const files = join(directory, 'files')
      if (existsSync(files) && readdirSync(files).length === 0) removeTreeSync(files)
    }
    if (!existsSync(join(store, STATE_FILE))) return { entries: 0, others: 0, unreadable: 0, groups: [], file }
    const entries = program === undefined ? join(directory, 'entries.jsonl') : undefined
    const written = writeEntries(
      store,
      { version, code: this.#codeOf(held) },
      { entries, others: join(this.draft.path, file) }
    )
    // Also export the store itself, so that another fleet can import it unchanged.
    if (program === undefined) move(join(store, STATE_FILE), join(directory, STATE_FILE))
    return { ...written, file }
  }
}

function describeEntries(className: string, written: WrittenEntries & { file: string }): string[] {
  const { groups, others, unreadable, file } = written
  return [
    groups.length > 0 && `${className} is replicated: the remaining members may have newer entries`,
    others > unreadable &&
      `${file} has ${others - unreadable} entries that are visible only to callers of other versions of ${className}`,
    unreadable > 0 &&
      `${file} has ${unreadable} values that this version of ${className} cannot read; each is listed with its form and the error`
  ].filter((note) => note !== false)
}

/** Installs the files of a program that are kept separately from its state, in the same layout that its peer used. */
async function installProgram({ directory, owner }: Plan, { program, packed, bundle }: PackedProgram): Promise<void> {
  const place = join(directory, 'program')
  const packages = join(directory, 'packages')
  // Take back ownership of the directory first. An earlier run may have given it to the program's user, who could plant
  // symlinks to redirect root.
  if (owner !== undefined && existsSync(directory)) lchownSync(directory, 0, 0)
  for (const tree of [place, packages]) await removeTree(tree)
  mkdirSync(place, { recursive: true })
  for (const file of program.files) {
    await copyTree(join(bundle, file), join(place, file))
    chmodSync(join(place, file), 0o755)
  }
  if (packed !== undefined) await installerOf(packed, bundle).copyTo(place, packages)
  if (owner === undefined) return
  for (const tree of [place, packages].filter(existsSync)) giveTree(tree, owner)
  lchownSync(directory, owner.uid, owner.gid)
}

/** @throws Refusal if the peer's objects may have run since `before` */
function checkAway(data: string, before: HeldData, now: HeldData): void {
  if (!now.isAway || now.incarnation !== before.incarnation)
    throw new Refusal('Usage', `the peer of ${data} rejoined its fleet during the export`, {
      fix: 'run the command again'
    })
}

/** Returns the user name for a unit, or undefined if the owner is root or the export is not made by root. */
function findUserName(owner: Owner | undefined): string | undefined {
  return owner === undefined || owner.uid === 0 ? undefined : nameOfUser(owner.uid)
}

/** Points the symlinks of an application's volumes at the host's directories, because its unit has no sandbox. Returns notes. */
function attachVolumes({ held, program, directory }: Plan): string[] {
  const volumes = program?.program.application?.volumes
  if (volumes === undefined) return []
  const refusal = attempt(() => linkVolumes(directory, volumes))
  if (refusal instanceof Refusal) return [`${held.className}: ${refusal.message}`]
  return Object.entries(volumes).map(
    ([path, target]) => `${join(held.className, path)} is a symlink to the volume ${target}, which was not copied`
  )
}
