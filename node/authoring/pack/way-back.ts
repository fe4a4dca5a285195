/**
 * The way back from an upgrade (SPEC U12). Its author writes it as the next version, in the directory `undo` beside `upgrade.ts`. It
 * lies in the bundle under fixed names, since manifests of all releases have the same fields: so the signatures of the upgrade
 * cover it, and every peer has it. `upstart undo` completes it with what was not known before, the hash of the upgrade.
 */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { canonicalHash } from '../../../src/canonical-json.ts'
import { attempt, Refusal } from '../../../src/errors.ts'
import { placesOf, type Schedule } from '../../../src/schedule/schedule.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import { addSignature, type Envelope, signEntry } from '../../../src/trust/signed-metadata.ts'
import { MAX_BUNDLE_BYTES, type Manifest } from '../../../src/upgrade/manifest.ts'
import { findServer } from '../../../src/upgrade/server.ts'
import { unpackBundle } from '../../bundles/archive.ts'
import { completedRollback, corrects, ROLLBACK_MANIFEST, THIS_UPGRADE } from '../../bundles/rollback.ts'
import { openUpgradeFile, writeUpgradeFile } from '../../bundles/upgrade-file.ts'
import { withTemporaryDirectory, withUnfinishedFile } from '../../files/temporary-directories.ts'
import { findUpgrade, readDefinition } from './author-modules.ts'
import type { BuiltUpgrade } from './built-upgrade.ts'
import { classesInForce } from './former-code.ts'
import { type Packed, type PackOptions, pack, packBuilt } from './pack.ts'
import { deriveRollback, findLack, forbidsRollback, markRollback } from './server-rollback.ts'
import { loadRollback, storeRollback } from './stored-rollback.ts'

export { pack } from './pack.ts'

const DIRECTORY = 'undo'

interface WayBack {
  /** Directory of its sources. */
  source: string
  /** Why it is left out; undefined if it is complete. */
  lack: string | undefined
}

/** The way back from the upgrade with these sources; undefined if there is none. */
async function findWayBack(source: string): Promise<WayBack | undefined> {
  const upgrade = await findUpgrade(source)
  const directory = join(dirname(upgrade), DIRECTORY)
  if (!['upgrade.ts', 'upgrade.js'].some((name) => existsSync(join(directory, name)))) return undefined
  const [there, back] = [await readDefinition(upgrade), await readDefinition(await findUpgrade(directory))]
  if (forbidsRollback(there.classes))
    throw new Refusal('Malformed', `version ${there.version} has undo: 'never', but ${directory} has a rollback`, {
      fix: 'remove one of the two'
    })
  const converted = there.classes.find(
    ({ from, to, transform }) =>
      from !== null && transform !== null && back.classes.find((one) => one.from === to)?.transform === null
  )
  if (converted === undefined) return { source: directory, lack: undefined }
  const lack = `version ${there.version} converts the state of ${converted.to}, and ${directory} does not convert it back, so "upstart undo" will be refused; name a "transform" there`
  return { source: directory, lack }
}

/** Packs an upgrade together with its way back, if that is written. */
export async function packWithWayBack(options: PackOptions): Promise<Packed> {
  const found = await findWayBack(options.source)
  if (found === undefined) return await packWithDerived(options)
  const { source, lack } = found
  const written = async (init: PackOptions): Promise<Packed> => {
    try {
      const packed = await pack({ ...init, source })
      const { files = [], parents } = options
      if (files.length > 0) {
        const { tryRollback } = await import('./rollback-trial.ts')
        // A second copy of a server must never run, because it could join its cluster.
        const before = new Map([...classesInForce(parents)].filter(([, one]) => findServer(one.upgrade) === undefined))
        const classes = packed.manifest.classes.filter((one) => findServer(one) === undefined)
        await tryRollback({ path: packed.path, manifest: { ...packed.manifest, classes }, before, files })
      }
      return packed
    } catch (error) {
      throw ofWayBack(source, error)
    }
  }
  // The rollback follows the upgrade, so it may need the upgrade's code as well as that of the parents.
  const beside: PackOptions['beside'] = (upgrade, built, writeTo) =>
    withTemporaryDirectory(join(tmpdir(), 'upstart-undo-'), async (work) => {
      const own = join(work, 'this.upgrade')
      await writeTo(own)
      const packIt = (init: PackOptions) => written({ ...init, retired: options.retired })
      return await packWayBack(packIt, upgrade, built, { ...options, files: [...(options.files ?? []), own] }, source)
    })
  if (lack === undefined) return await pack({ ...options, beside })
  const packed = await pack(options)
  return { ...packed, warnings: [...packed.warnings, lack] }
}

/** Runs `use` with the sources of the way back, and with the upgrade as a file, against which they are checked. */
export async function withWayBack<Result>(
  source: string,
  parents: readonly string[],
  use: (source: string, upgrade: string) => Promise<Result>,
  retired?: number
): Promise<Result | undefined> {
  const found = await findWayBack(source)
  if (found === undefined || found.lack !== undefined) return undefined
  const earlier: Envelope<Manifest>[] = []
  for (const path of parents) earlier.push(await envelopeIn(path))
  earlier.sort((a, b) => a.content.version - b.content.version)
  return await withTemporaryDirectory(join(tmpdir(), 'upstart-undo-'), async (work) => {
    const out = join(work, 'this.upgrade')
    // Of version 1 nothing leads back, and `pack` says so.
    const fleet = earlier[0]?.content.fleet ?? THIS_UPGRADE
    await pack({ source, fleet, parents: earlier, files: parents, retired, expiresMs: 0, out })
    return await use(found.source, out)
  })
}

/** Packs an upgrade together with the rollback that follows from it, where nothing is missing for that. */
async function packWithDerived(options: PackOptions): Promise<Packed> {
  const notes: string[] = []
  const packed = await pack({
    ...options,
    beside: async (upgrade, built) => {
      const { classes, replaces, version } = upgrade.content
      const { files = [], parents } = options
      if (replaces !== undefined || files.length === 0 || classes.every(({ from }) => from === null)) return new Map()
      if (forbidsRollback(classes)) return new Map()
      const lack = lackOfRollback(upgrade, built, parents)
      const found = lack ?? (await derivedFiles(upgrade, built, options, files))
      if (typeof found !== 'string') return found
      notes.push(`"upstart undo" will be refused for version ${version}, since no rollback follows from it: ${found}`)
      return new Map()
    }
  })
  return { ...packed, warnings: [...packed.warnings, ...notes] }
}

/** @returns the files of the rollback, or why there is none @throws Refusal if its author has written a part of it */
async function derivedFiles(
  upgrade: Envelope<Manifest>,
  built: BuiltUpgrade,
  options: PackOptions,
  paths: readonly string[]
): Promise<ReadonlyMap<string, Uint8Array> | string> {
  try {
    const { definition, build } = await deriveRollback(upgrade, built, classesInForce(options.parents), paths)
    const packIt = (init: PackOptions) => packBuilt(init, definition, build)
    const files = await packWayBack(packIt, upgrade, built, options, 'the derived rollback')
    const bytes = [...built.modules.values(), ...files.values()].reduce((sum, { length }) => sum + length, 0)
    return bytes < MOST_BYTES ? files : `with the code of the version before, the bundle would be too large`
  } catch (error) {
    if (!(error instanceof Refusal)) throw error
    if (built.undo.size === 0) return error.message
    throw new Refusal(error.code, `the rollback: ${error.problem}`, { fix: error.fix, cause: error })
  }
}

/** An archive is a little larger than its files. */
const MOST_BYTES = 0.99 * MAX_BUNDLE_BYTES

/** Why no rollback follows from an upgrade, with the fix. */
function lackOfRollback(
  { content }: Envelope<Manifest>,
  built: BuiltUpgrade,
  parents: PackOptions['parents']
): string | undefined {
  const before = classesInForce(parents)
  const lacks = content.classes.flatMap((one) => findLack(one, built, before) ?? [])
  if (lacks.length > 0) return lacks.join('; ')
  if (parents[0]?.content.version === 1) return undefined
  return 'it replaces a version, so all versions are needed; give their upgrade files as --parent, from version 1'
}

/** @param name of its sources, in messages */
async function packWayBack(
  packIt: (init: PackOptions) => Promise<Packed>,
  upgrade: Envelope<Manifest>,
  built: BuiltUpgrade,
  { source, fleet, parents, rivals, expiresMs, files }: PackOptions,
  name: string
): Promise<ReadonlyMap<string, Uint8Array>> {
  return await withTemporaryDirectory(join(tmpdir(), 'upstart-undo-'), async (work) => {
    const out = join(work, 'undo.upgrade')
    const init = { source, fleet, parents: [...parents, upgrade], expiresMs, out }
    const { manifest } = await packIt({
      ...init,
      ...(rivals === undefined ? {} : { rivals }),
      ...(files === undefined ? {} : { files })
    })
    const { version } = upgrade.content
    if (manifest.replaces?.includes(upgrade.hash) !== true)
      throw new Refusal('Malformed', `${name}: the rollback of version ${version} has to replace it`, {
        fix: `write "replaces: [${version}]"`
      })
    const known: Manifest = {
      ...manifest,
      parent: THIS_UPGRADE,
      replaces: manifest.replaces.map((hash) => (hash === upgrade.hash ? THIS_UPGRADE : hash)),
      classes: manifest.classes.map((one) => {
        const came = upgrade.content.classes.find(({ to }) => to === one.from)
        const own = { ...one.schedule, constraints: one.schedule.constraints.filter(({ kind }) => kind !== 'server') }
        const { when, constraints } = withoutDelay(own, came?.schedule)
        const marks = markRollback(one, upgrade.content, parents)
        return { ...one, schedule: { when, constraints: [...constraints, ...marks] } }
      })
    }
    const file = await openUpgradeFile(out)
    const chunks: Uint8Array[] = []
    for await (const chunk of file.bundle()) chunks.push(chunk)
    await file.close()
    return await storeRollback(known, Buffer.concat(chunks), built.modules)
  })
}

/** Names what an error of the inner upgrade is about, and how to do without. */
function ofWayBack(source: string, error: unknown): unknown {
  if (!(error instanceof Refusal)) return error
  const fix = `this is the rollback, for "upstart undo"; to pack the upgrade without one, remove ${source}`
  return new Refusal(error.code, `${source}: ${error.message} (${fix})`, { cause: error })
}

/**
 * A rollback is urgent: no canaries and no waiting times, but one member of a group at a time. It goes to the peers that the version
 * was for, and asks for permits where that did: else it would bring the class to all others, or wait for groups that do not exist.
 *
 * @param came the schedule of the version
 */
function withoutDelay(schedule: Schedule, came: Schedule | undefined): Schedule {
  const { when, constraints } = schedule
  const isPlain =
    (when.kind === 'immediately' || when.kind === 'where') && constraints.every(({ kind }) => kind === 'rolling')
  if (isPlain) return schedule
  const own = placesOf(when)
  const rolls = came === undefined || came.constraints.some(({ kind }) => kind === 'rolling')
  return {
    when: own.kind === 'immediately' && came !== undefined ? placesOf(came.when) : own,
    constraints: rolls ? [{ kind: 'rolling', by: 'group', unavailable: 1 }] : []
  }
}

/** An upgrade, and its bundle. */
export interface PackedUpgrade {
  upgrade: Envelope<Manifest>
  bundle: AsyncIterable<Uint8Array>
}

export interface WayBackInit extends PackedUpgrade {
  /** The version before, if this one replaced it. Its way back serves where this one has none, and only corrected the code. */
  replaced?: PackedUpgrade | undefined
  /** The upgrade file to write. */
  out: string
  expiresMs: number
  /** Called once it is known that there is a way back. */
  signers(): Promise<readonly Signer[]>
  /** Throws if the signed entry is of no use: then no file is written. */
  check?: (entry: Uint8Array) => void
}

interface FoundWayBack {
  manifest: Manifest
  /** Its bundle. */
  code: Uint8Array
}

/** The way back that was packed with an upgrade. */
async function packedWayBack({ upgrade, bundle }: PackedUpgrade, unpacked: string): Promise<FoundWayBack | undefined> {
  await unpackBundle(bundle, unpacked, upgrade.content.bundle)
  if (!existsSync(join(unpacked, ROLLBACK_MANIFEST))) return undefined
  const manifest = completedRollback(await readFile(join(unpacked, ROLLBACK_MANIFEST), 'utf8'), upgrade)
  return { manifest, code: await loadRollback(unpacked, manifest) }
}

/** The way back from a version, for one that replaced it with the same state and methods. Peers may hold either. */
function inherited(
  { manifest, code }: FoundWayBack,
  replaced: Envelope<Manifest>,
  upgrade: Envelope<Manifest>
): FoundWayBack {
  const { version } = upgrade.content
  const replaces = (manifest.replaces ?? []).map((hash) => (hash === replaced.hash ? upgrade.hash : hash))
  const classes = manifest.classes.map((one) => ({
    ...one,
    ways: [...(one.ways ?? []), { entry: replaced.hash, transform: one.transform }]
  }))
  return { manifest: { ...manifest, version: version + 1, parent: upgrade.hash, replaces, classes }, code }
}

/** Whether an upgrade is the way back from the version before it. */
export async function isWayBack({ content }: Envelope<Manifest>, before: PackedUpgrade): Promise<boolean> {
  const found = await withTemporaryDirectory(join(tmpdir(), 'upstart-undo-'), (work) =>
    packedWayBack(before, join(work, 'bundle'))
  )
  return found !== undefined && canonicalHash(found.manifest) === canonicalHash(content)
}

/** Writes the way back from an upgrade as an upgrade file. Undefined if the upgrade was packed without one. */
export async function writeWayBack({
  upgrade,
  bundle,
  replaced,
  out,
  expiresMs,
  signers,
  check
}: WayBackInit): Promise<Manifest | undefined> {
  return await withTemporaryDirectory(join(tmpdir(), 'upstart-undo-'), async (work) => {
    let found = await packedWayBack({ upgrade, bundle }, join(work, 'bundle'))
    if (found === undefined && replaced !== undefined && corrects(upgrade.content, replaced.upgrade.content)) {
      const earlier = await packedWayBack(replaced, join(work, 'replaced'))
      const isItself = earlier !== undefined && canonicalHash(earlier.manifest) === canonicalHash(upgrade.content)
      if (!isItself) found = earlier && inherited(earlier, replaced.upgrade, upgrade)
    }
    if (found === undefined) return undefined
    const { manifest, code } = found
    const keys = await signers()
    const begun = await signedBefore(out, manifest, check)
    const entry = begun === undefined ? signEntry(manifest, expiresMs, keys) : keys.reduce(addSignature, begun)
    check?.(entry)
    const whole = (async function* () {
      yield code
    })()
    await withUnfinishedFile(`${out}.partial`, () => writeUpgradeFile(out, entry, whole, code.length))
    const file = await openUpgradeFile(out)
    await file.verify().finally(() => file.close())
    return manifest
  })
}

/** The entry of the same way back, if others have begun to sign it in this file: their signatures stay. */
async function signedBefore(
  path: string,
  manifest: Manifest,
  check: WayBackInit['check']
): Promise<Uint8Array | undefined> {
  if (!existsSync(path)) return undefined
  const { bytes, content, expires } = await envelopeIn(path)
  const isSame = expires > Date.now() && canonicalHash(content) === canonicalHash(manifest)
  return isSame && !(attempt(() => check?.(bytes)) instanceof Refusal) ? bytes : undefined
}

async function envelopeIn(path: string): Promise<Envelope<Manifest>> {
  const file = await openUpgradeFile(path)
  await file.close()
  return file.envelope
}
