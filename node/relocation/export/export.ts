/**
 * Gives the objects of a peer back as what they are without it (SPEC Z12): a program as the service that it is, with its data and a unit; the
 * state of a class as files. Data is copied while the objects serve, and again once they have ended for good.
 */

import { execFileSync } from 'node:child_process'
import { chmodSync, existsSync, lchownSync, mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { dirname, isAbsolute, join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { releaseOf } from '../../../src/upgrade/same-release.ts'
import { spaceOf } from '../../../src/versions/state-store.ts'
import type { Mirrored } from '../../files/copy-pass.ts'
import { giveTree, move } from '../../files/directories.ts'
import { syncTree } from '../../files/file-sync.ts'
import { catchUp, copyTree, mirror, type Pair } from '../../files/mirror.ts'
import type { Owner } from '../../files/owner-rights.ts'
import { removeFile, removeTree, removeTreeSync } from '../../files/removed-trees.ts'
import { packagesIn } from '../../files/state-files.ts'
import { installerOf, RECORD } from '../../library/program/installation.ts'
import type { PackedServer } from '../../runtime/server/server-runtime.ts'
import { filesOf, STATE_FILE } from '../../sqlite/object-state.ts'
import { directoryOf } from '../adoption/adoption-directory.ts'
import { readJournal } from '../adoption/journal.ts'
import { checkSpace } from '../adoption/preconditions.ts'
import { type WrittenEntries, writeEntries } from './entry-files.ts'
import { ExportDraft, STORES } from './export-draft.ts'
import { type About, mark, writeAbout } from './export-files.ts'
import { type HeldData, type HeldObject, readHeld } from './held-objects.ts'
import { digestOfClass, type PackedProgram, programIn, serverIn } from './packed-program.ts'
import { type ClassCode, convertValues } from './replicated-values.ts'
import { missingFiles } from './server-files.ts'
import { isExecutable, type ServiceUnit, serverUnitOf, unitOf } from './service-unit.ts'

export interface ExportInit {
  /** Data directory of the peer. */
  data: string
  /** The directory to write. */
  to: string
  /** Ports by which clients reach a version of a class at present. */
  ports(className: string, version: number): number | undefined
  say(text: string): void
}

export interface ExportedObject {
  className: string
  version: number
  /** Whole path of its unit; null: it is no program. */
  unit: string | null
  /** Where it will listen; null: on a socket, or nowhere. */
  port: number | null
  /** Of a class. */
  entries: number
  /** Only for a server: the port that the peer held → the port that clients must use now. */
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
  /** Its directory in the draft. */
  directory: string
  owner: Owner | undefined
  pairs: Pair[]
}

export class Export {
  readonly draft: ExportDraft
  readonly #init: ExportInit
  /** The path of the draft. */
  readonly #draft: string

  constructor(init: ExportInit) {
    this.#init = init
    this.draft = new ExportDraft(init.data, init.to)
    this.#draft = this.draft.path
  }

  /** Copies the data and verifies the export before the peer leaves, so that little is left to do or to fail afterwards. @throws Refusal */
  async copyAhead(): Promise<void> {
    const { data, say } = this.#init
    const held = await readHeld(data)
    await this.draft.prepare(held, this.#init.ports)
    const plans = this.#plansOf(held)
    await checkSpace(plans.flatMap(({ pairs }) => pairs.filter(({ from }) => existsSync(from))))
    say('copying before the peer leaves')
    await catchUp(await this.#copy(plans), () => this.#copy(plans))
    // Packages take long to copy, and do not change.
    for (const plan of plans) await this.#completeFiles(plan)
    this.draft.saveProgress()
    const [obstacle] = plans.flatMap((plan) => this.#verify(plan, held))
    if (obstacle !== undefined)
      throw new Refusal('Usage', `${obstacle}. The peer has not left`, { fix: 'correct that, and repeat the command' })
  }

  /** The peer has left, and its objects have ended: completes the copy. @throws Refusal */
  async complete(): Promise<Exported> {
    const { data, to, say } = this.#init
    const held = await readHeld(data)
    checkAway(data, held, held)
    await this.draft.prepare(held, this.#init.ports)
    const plans = this.#plansOf(held)
    say('copying what has changed')
    const { leftOut, unkept } = await this.#copy(plans)
    const at = new Date().toISOString()
    const about: About = {
      format: 1,
      at,
      peer: held.peer,
      fleet: held.fleet,
      incarnation: held.incarnation,
      objects: {}
    }
    const notes = [...leftOut.map((path) => `${path} is no file, and was not copied`), ...unkept]
    const objects: ExportedObject[] = []
    for (const plan of plans) {
      await this.#completeFiles(plan)
      objects.push(this.#write(plan, held, about, notes))
      // Only the mode of the data directory kept other users from these files.
      chmodSync(plan.directory, 0o700)
    }
    await removeTree(join(this.#draft, STORES))
    writeAbout(this.#draft, about)
    await syncTree(this.#draft)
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
      const directory = join(this.#draft, className)
      const owner = this.#ownerOf(held)
      const own = filesOf(attempt, spaceOf('current', 0))
      const pair = (from: string, to: string): Pair => ({ from, to, isOptional: true, ...(owner && { owner }) })
      // Until the peer has left, a migration may still replace the directory.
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
        pairs.push({ from: join(attempt, name), to: join(this.#draft, STORES, className, name), isOptional: true })
      return { held, program, server, directory, owner, pairs }
    })
  }

  /** A program runs as the user that it had before its peer adopted it, or as that of the peer. */
  #ownerOf({ object }: HeldObject): Owner | undefined {
    const { data } = this.#init
    if (process.geteuid?.() !== 0) return undefined
    const { uid, gid } = statSync(data)
    const journal = existsSync(directoryOf(data, object)) ? readJournal(data, object)?.journal : undefined
    return journal?.owner ?? { uid, gid }
  }

  async #copy(plans: readonly Plan[]): Promise<Mirrored> {
    const { data, to } = this.#init
    // Links into the state lead to where it will be.
    const moves = plans.flatMap(({ pairs: [state] }) => [
      { from: state!.from, to: state!.to.replace(this.#draft, () => to) }
    ])
    const pairs = plans.flatMap((one) => one.pairs)
    return await mirror(pairs, { moves, keepsPackages: true, bases: [data, dirname(to)], copied: this.draft.copied })
  }

  /** Adds the files of a program or server that are not part of its state. */
  async #completeFiles(plan: Plan): Promise<void> {
    const { held, program, server, directory, owner } = plan
    if (program !== undefined && program.program.directory === undefined) await installProgram(plan, program)
    if (server === undefined) return
    const pairs = await missingFiles(server, directory, join(this.#draft, STORES, `${held.className}.unpacked`))
    await mirror(pairs, { bases: [this.#draft], ...(owner && { owner }) })
  }

  #codeOf({ className, bundle, module }: HeldObject): ClassCode {
    const { uid, gid } = statSync(this.#init.data)
    return { className, module: join(bundle, module), owner: process.geteuid?.() === 0 ? { uid, gid } : undefined }
  }

  /** @returns the unit of a program or server, and the path of its data in the export; undefined for a class */
  #unitOf({ held, program, server, owner }: Plan, { peer, group }: HeldData): [ServiceUnit, string] | undefined {
    const { className: name, version } = held
    const { to, ports } = this.#init
    const home = join(to, name)
    const init = { name, version, peer, group, exported: to, directory: home, state: home, user: userOf(owner) }
    if (server !== undefined) return [serverUnitOf(init, server.recipe), name]
    if (program === undefined) return undefined
    // After a rollback, clients still use the listener of the version that it has brought back.
    const port = ports(name, version) ?? ports(name, releaseOf(held.module) ?? version)
    const own = { ...init, program: program.program, port }
    if (program.program.directory !== undefined) return [unitOf(own), name]
    return [unitOf({ ...own, directory: join(home, 'program'), state: join(home, 'state') }), join(name, 'state')]
  }

  /** @returns why a service would not start without its peer @throws Refusal if the values of a class could not be converted */
  #verify(plan: Plan, peer: HeldData): string[] {
    const [unit] = this.#unitOf(plan, peer) ?? []
    const { className, isReplicated } = plan.held
    if (unit === undefined) {
      if (isReplicated) convertValues(this.#codeOf(plan.held), [])
      return []
    }
    const inDraft = unit.program.replace(`${this.#init.to}/`, () => `${this.#draft}/`)
    const missing = isAbsolute(inDraft) && isExecutable(inDraft) ? [] : [`there is no program ${unit.program}`]
    return [...missing, ...unit.obstacles].map((cause) => `the exported unit of ${className} cannot start: ${cause}`)
  }

  #write(plan: Plan, peer: HeldData, about: About, notes: string[]): ExportedObject {
    const { held, server, directory } = plan
    const { object, className, version, attempt } = held
    const of = { class: className, version, attempt }
    const written = server === undefined ? this.#writeEntries(plan) : undefined
    if (written !== undefined) notes.push(...describeEntries(className, written))
    const [unit, data] = this.#unitOf(plan, peer) ?? []
    if (unit === undefined) {
      const code = digestOfClass(join(held.bundle, held.module))
      about.objects[object] = { ...of, data: join(className, 'files'), unit: null, code }
      return { className, version, unit: null, port: null, entries: written!.entries }
    }
    if (data === className) removeFile(join(directory, RECORD))
    writeFileSync(join(this.#draft, unit.file), unit.text)
    if (unit.variables !== undefined)
      writeFileSync(join(this.#draft, unit.variables.file), unit.variables.text, { mode: 0o600 })
    // The peer has left, so an obstacle must not keep the data from its owner.
    notes.push(...this.#verify(plan, peer), ...unit.notes)
    about.objects[object] = { ...of, data: data!, unit: unit.file, ...(server && { server: true }) }
    const exported = { className, version, unit: join(this.#init.to, unit.file), port: unit.port, entries: 0 }
    return server === undefined ? exported : { ...exported, ports: server.recipe.ports }
  }

  #writeEntries({ held, program, directory }: Plan) {
    const { className, version } = held
    const store = join(this.#draft, STORES, className)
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
      { entries, others: join(this.#draft, file) }
    )
    // Exactly as the class has stored them, for another fleet.
    if (program === undefined) move(join(store, STATE_FILE), join(directory, STATE_FILE))
    return { ...written, file }
  }
}

function describeEntries(className: string, written: WrittenEntries & { file: string }): string[] {
  const { groups, others, unreadable, file } = written
  return [
    groups.length > 0 && `${className} is replicated: members that are left may have newer entries`,
    others > unreadable &&
      `${others - unreadable} entries that only callers of other versions of ${className} see are in ${file}`,
    unreadable > 0 &&
      `${unreadable} values that this version of ${className} cannot read are in ${file}, each with its form and the cause`
  ].filter((note) => note !== false)
}

/** The files of a program that runs beside its state, as they are when its peer starts it. */
async function installProgram({ directory, owner }: Plan, { program, packed, bundle }: PackedProgram): Promise<void> {
  const [place, packages] = [join(directory, 'program'), join(directory, 'packages')]
  // An earlier run may have given the directory to the program's user, who could put symlinks in the way of root.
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

/** @throws Refusal if its objects may have run since `before` */
function checkAway(data: string, before: HeldData, now: HeldData): void {
  if (!now.isAway || now.incarnation !== before.incarnation)
    throw new Refusal('Usage', `the peer of ${data} was returned to its fleet meanwhile`, { fix: 'repeat the command' })
}

/** The name of the user of a unit; undefined for root, and if the export was not made by root. */
function userOf(owner: Owner | undefined): string | undefined {
  if (owner === undefined || owner.uid === 0) return undefined
  const { uid } = owner
  try {
    return execFileSync('id', ['-un', '--', String(uid)], { encoding: 'utf8' }).trim()
  } catch {
    // A user of a container need not have a name on its host.
    return String(uid)
  }
}
