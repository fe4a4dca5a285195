/**
 * Generates the modules of a rollback from its plan and the packed upgrade (SPEC U14). The rollback reuses the previous
 * version's code exactly as peers have it, and swaps the roles of the upgrade's future and past simulation objects. For a class
 * with a form, callers of the rollback and callers of the restored version share the same state.
 */
import { isDeepStrictEqual } from 'node:util'
import { defaultSchedule, guard } from '../../../../src/schedule/dsl.ts'
import { isOfRecipe } from '../../../../src/schedule/markers.ts'
import type { Schedule } from '../../../../src/schedule/schedule.ts'
import type { Application } from '../../../../src/upgrade/application/application.ts'
import type { ClassDefinition, UpgradeDefinition } from '../../../../src/upgrade/define.ts'
import { type ClassUpgrade, type Interface, MAX_WAYS } from '../../../../src/upgrade/manifest.ts'
import { decodeModule, encodeModule, isRestoredArchive, toArchive } from '../../../../src/upgrade/module-names.ts'
import type { Needs } from '../../../../src/upgrade/permissions.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { hasFormMethods, listOwnMethods, withoutFormMethods } from '../../../../src/versions/form-methods.ts'
import { withScratchDirectory } from '../../../base/files/temporary-directories.ts'
import type { ReturnTarget } from '../../../platform/applications/sandbox/due-migration.ts'
import { type BuiltTransform, type BuiltUpgrade, buildTexts } from '../modules/built-upgrade.ts'
import { copyModule, linkedObjectText, linkedTransformText } from '../modules/derived.ts'
import { forwardingText } from '../modules/old-clients.ts'
import { isService, releasesOf, sharedServiceText, sharedSimulationText } from '../modules/same-release.ts'
import { type ClassInForce, collectModuleFiles, formerCode } from './former-code.ts'
import { type ClassRollback, isPlainService, type RollbackPlan } from './rollback-plan.ts'

export interface DerivedRollback {
  definition: UpgradeDefinition
  build(): Promise<BuiltUpgrade>
}

/** A class that the upgrade changes, with the inputs for its rollback. */
interface ChangedClass extends ClassRollback {
  /** The path by which the generated modules import the previous version's object. */
  former: string
  built: BuiltUpgrade
  undo: BuiltTransform | undefined
}

/** The modules of a rollback: generated sources, and the already built files that they import. */
interface Parts {
  texts: Record<string, string>
  copied: Map<string, Uint8Array>
}

/**
 * Defines the rollback of an upgrade, and returns a function that builds it.
 * @param undone the hash of the upgrade that is rolled back
 * @param paths the upgrade files of earlier versions, from which the previous code is taken
 */
export async function deriveRollback(
  { version, description, classes: planned }: RollbackPlan,
  undone: string,
  built: BuiltUpgrade,
  paths: readonly string[]
): Promise<DerivedRollback> {
  const parts: Parts = { texts: {}, copied: new Map() }
  const classes: ClassDefinition[] = []
  for (const one of planned) {
    const { upgrade, replaced, isServer } = one
    const { to: from, object } = replaced.upgrade
    const formed = isServer ? undefined : built.former.get(from)
    const former = copyModule(`${from}.former`, object, formed ?? (await formerCode(replaced, paths)), parts.copied)
    const define = isServer ? rollBackServer : formed === undefined ? rollBackWithSwappedAdapters : rollBackWithForm
    const changed = { ...one, former, built, undo: built.undo.get(upgrade.to) }
    const defined = define(changed, parts)
    const newer = built.classes.find(({ to }) => to === upgrade.to)!
    if (newer.application !== undefined) classes.push(rollBackApplication(defined, newer, changed, parts))
    else classes.push({ ...defined, ways: [...defined.ways, ...reuseWays(upgrade, built, parts)] })
  }
  const definition: UpgradeDefinition = { version, description, replaces: [undone], classes, programs: {} }
  const build = () =>
    withScratchDirectory('undo', (directory) => buildTexts(directory, definition, parts.texts, parts.copied))
  return { definition, build }
}

/**
 * Adds the generated transform function to the rollback of an application. `revert` runs in the newer code as it is installed on
 * the peer, so the rollback does not contain that code.
 */
function rollBackApplication(
  defined: ClassDefinition,
  { application, environment }: ClassDefinition,
  { former, upgrade, replaced, skipped = [] }: ChangedClass,
  { texts, copied }: Parts
): ClassDefinition {
  const hasRevert = application!.revert !== undefined
  const transform = encodeModule(defined.to, { role: hasRevert ? 'revert' : 'restore' })
  const archive = [...copied.keys()].find((path) => isRestoredArchive(defined.to, path))
  const older = archive === undefined ? 'undefined' : `[import.meta.dirname, ${JSON.stringify(toArchive(archive))}]`
  texts[transform] = `import Former from '${former}'
import { rollbackTo } from 'upstart-peer/application'
export default rollbackTo(Former, ${JSON.stringify({ application, environment })}, ${older}, ${replaced.entry.content.version})
`
  // Where the faulty version is not an application, the restored code installs itself over it when it starts.
  const ways = new Map<string, string | null>((upgrade.ways ?? []).map(({ entry }) => [entry, null]))
  // A peer finds the way from an older superseded release by itself (SPEC L49).
  for (const one of skipped.slice(1 - MAX_WAYS))
    ways.set(one.entry.hash, decodeVersion(one.upgrade).kind === 'release' ? transform : null)
  for (const way of defined.ways) ways.set(way.from, way.transform)
  return {
    ...defined,
    transform,
    ways: [...ways].map(([from, module]) => ({ from, transform: module })),
    schedule: hasRevert ? withoutFailureLimit(defined.schedule) : defined.schedule,
    needs: hasRevert ? bothNeeds(defined.needs ?? undefined, upgrade.needs) : defined.needs
  }
}

/** What the newest release of an application lists in its directory. */
type NewerPaths = Pick<Application, 'data' | 'scratch' | 'volumes'>

/** A rollback to a release that has the API of the newest version. Entries are named by their hashes. */
export interface ReturnPlan extends Pick<ReturnTarget, 'olderRollbacks'> {
  version: number
  newest: ClassUpgrade
  target: ClassInForce
  /** The target, and the later versions that have its API. */
  sameApi: readonly number[]
  newer: NewerPaths
  replaces: string[]
  ways: readonly string[]
}

/** Defines a rollback that no release was packed with (SPEC U42). It has no `revert`, and it translates no requests. */
export async function deriveReturn(plan: ReturnPlan): Promise<DerivedRollback> {
  const { version, newest, target, sameApi, olderRollbacks, newer, replaces, ways } = plan
  const { to, object: module, interface: own, needs = null } = target.upgrade
  const since = target.entry.content.version
  const copied = new Map<string, Uint8Array>()
  const former = copyModule(`${to}.former`, module, await formerCode(target, []), copied)
  const object = encodeModule(to, { role: 'program', repeats: since })
  const transform = encodeModule(to, { role: 'restore' })
  const future = `./${to}.future.js`
  const texts = {
    [object]: sharedServiceText(former, sameApi),
    [future]: passingText(to, own.methods, own.methods),
    [transform]: `import Former from '${former}'
import { returnTo } from 'upstart-peer/application/return'
export default returnTo(Former, ${JSON.stringify({ application: newer })}, ${JSON.stringify({ version: since, olderRollbacks })})
`
  }
  const defined: ClassDefinition = {
    ...commonFields(newest, target),
    object,
    transform,
    // A host that still runs the target keeps its directory.
    ways: ways.map((from) => ({ from, transform: from === target.entry.hash ? null : transform })),
    future,
    past: 'subtype',
    needs
  }
  const description = `back to version ${since}`
  const definition: UpgradeDefinition = { version, description, replaces, classes: [defined], programs: {} }
  const build = () => withScratchDirectory('undo', (directory) => buildTexts(directory, definition, texts, copied))
  return { definition, build }
}

/** A host that cannot run `revert` fails the rollback and keeps serving (SPEC Y32). That must not hold up the other hosts. */
function withoutFailureLimit({ when, constraints }: Schedule): Schedule {
  const others = constraints.filter(({ kind }) => kind !== 'guard')
  return { when, constraints: [...others, guard({ failedAbove: 1, unhealthyAbove: 0, worseThanBaseline: true })] }
}

/** Peers that have not installed a replacement reach its rollback with the migrations of that replacement. */
function reuseWays(
  { to, ways = [] }: ClassUpgrade,
  built: BuiltUpgrade,
  { texts, copied }: Parts
): ClassDefinition['ways'] {
  return ways.map(({ entry, transform }, at) => {
    if (transform === null) return { from: entry, transform }
    const name = `./${to}.way-${at}.js`
    texts[name] = again(copyModule(`${to}.ways`, transform, collectModuleFiles(transform, built.modules), copied))
    return { from: entry, transform: name }
  })
}

/** Defines the rollback of a class that is a server in either version. It reuses the previous version's module unchanged. */
function rollBackServer({ upgrade, replaced, former, undo }: ChangedClass, parts: Parts): ClassDefinition {
  const old = replaced.upgrade
  const { server, isProgram } = decodeVersion(old)
  const role = server !== undefined ? 'server' : isProgram ? 'program' : 'class'
  const object = encodeModule(old.to, { role })
  parts.texts[object] = again(former)
  const { when, constraints } = defaultSchedule(true)
  return {
    ...commonFields(upgrade, replaced),
    object,
    transform:
      undo === undefined
        ? null
        : writtenTransform(old.to, decodeModule(undo.module).role === 'reverseCommand', undo, parts),
    // Members that are still on the previous version need no migration, so their data stays in place.
    ways: [{ from: replaced.entry.hash, transform: null }],
    future: null,
    past: null,
    schedule: { when, constraints: [...constraints, ...old.schedule.constraints.filter(isOfRecipe)] },
    // The reverse migration reads the data of the undone version, so it may need the programs and settings of that version.
    needs: bothNeeds(old.needs, undo && { files: upgrade.needs?.files ?? [] })
  }
}

/** Defines the rollback of a class whose change is described by a form. */
function rollBackWithForm(changed: ChangedClass, parts: Parts): ClassDefinition {
  const { upgrade, replaced, former, built, undo } = changed
  const { texts, copied } = parts
  const { from, to, needs } = upgrade
  const since = replaced.entry.content.version
  const newer = copyModule(`${to}.newer`, upgrade.object, collectModuleFiles(upgrade.object, built.modules), copied)
  const module = (name: string, text: string, imports = ''): string => {
    texts[name] = `import Former from '${former}'
import Newer from '${newer}'
import { formOf, linkedClass, linkedTransform, simulationOf, stepTo, throughSkipped, transformBy } from 'upstart-peer/forms/linked'
${imports}const form = formOf(Newer)
export default ${text}
`
    return name
  }
  const back = `{ form, to: 'older', sameAs: ${since} }`
  const transform =
    undo === undefined
      ? module(`./${from}.conversion.js`, `transformBy([${back}])`)
      : module(
          `./${from}.conversion.js`,
          `linkedTransform(undo, Newer, 'older', ${since})`,
          `import undo from '${copyUndo(from!, undo, copied)}'\n`
        )
  const direct = `transformBy([stepTo(Newer), ${back}])`
  const skipped = (): string => {
    if (upgrade.future === null || !built.convertedByHand.has(to)) return module(`./${from}.skipped.js`, direct)
    const there = copyModule(
      `${to}.there`,
      upgrade.transform!,
      collectModuleFiles(upgrade.transform!, built.modules),
      copied
    )
    const imports = `import there from '${there}'\nimport back from '${transform}'\n`
    return module(`./${from}.skipped.js`, `throughSkipped(${direct}, there, back)`, imports)
  }
  return {
    ...commonFields(upgrade, replaced),
    object: module(encodeModule(from!, { role: 'class', repeats: since }), `linkedClass(Former, ${since})`),
    transform,
    ways: [{ from: replaced.entry.hash, transform: skipped() }],
    future: module(
      `./${from}.future.js`,
      `simulationOf({ Class: Former, form, as: 'older', role: 'future', sameAs: ${since} })`
    ),
    past: forwardBack(
      module(`./${from}.past.js`, "simulationOf({ Class: Newer, form, as: 'newer', role: 'past' })"),
      changed,
      parts
    ),
    // The rollback runs code from both versions, so it needs the permissions of both.
    needs: bothNeeds(replaced.upgrade.needs, needs)
  }
}

/**
 * Wraps a past simulation object that runs the undone class. If the callers of the restored version were passed to that class,
 * they would otherwise keep running it after the rollback.
 */
function forwardBack(past: string, { upgrade, replaced, built }: ChangedClass, { texts }: Parts): string {
  const { object } = built.classes.find(({ to }) => to === upgrade.to)!
  const { form, servesOldClients } = built.declared.get(object)!.statics
  const hasEmptyForm = built.former.has(upgrade.from!) && form!.prefixes.length === 0
  const runsClass = hasEmptyForm || 'replicaVote' in upgrade.interface.methods
  const wasPassed = upgrade.past === 'subtype' || decodeVersion(upgrade).past === 'forwarding'
  if (!servesOldClients || !runsClass || !wasPassed || built.convertedByHand.has(upgrade.to)) return past
  const name = encodeModule(upgrade.from!, { role: 'forwardingPast' })
  texts[name] = forwardingText(past, listOwnMethods(replaced.upgrade.interface.methods))
  return name
}

const commonFields = ({ from, to }: ClassUpgrade, { upgrade }: ClassInForce) => ({
  from: to,
  to: from!,
  schedule: defaultSchedule(true),
  simulate: null,
  access: upgrade.access ?? null,
  spec: null
})

/** Defines the rollback of a class or program with hand-written simulation objects. The future and past simulation objects swap roles. */
function rollBackWithSwappedAdapters(changed: ChangedClass, parts: Parts): ClassDefinition {
  const { upgrade, replaced, former, undo, sameApi, breaking, built } = changed
  const adapting =
    breaking === undefined
      ? changed
      : { ...changed, upgrade: breaking.upgrade, built: { ...built, modules: new Map(breaking.entry.bundled) } }
  const { from } = upgrade
  const { texts } = parts
  const old = replaced.upgrade
  const since = replaced.entry.content.version
  const object = encodeModule(from!, { role: decodeVersion(old).isProgram ? 'program' : 'class', repeats: since })
  texts[object] = isService(old.interface)
    ? sharedServiceText(former, sameApi ?? [since])
    : linkedObjectText(former, [since])
  return {
    ...commonFields(upgrade, replaced),
    object,
    transform: undo === undefined ? null : writtenTransform(from!, decodeVersion(upgrade).isProgram, undo, parts),
    ways: [{ from: replaced.entry.hash, transform: handOver(adapting, parts) }],
    future: generateFuture(adapting, parts),
    past: needsNoAdapter(adapting.upgrade, old)
      ? 'subtype'
      : passingForms(forwardBack(generatePast(adapting, parts), changed, parts), changed, parts),
    // The simulation object for the undone version already ran alongside the restored code, so the old permissions are enough.
    needs: old.needs ?? null
  }
}

/** Whether the restored code can serve the clients of a release directly. Peers would need an adapter's bundle forever (SPEC B1). */
const needsNoAdapter = (release: ClassUpgrade, restored: ClassUpgrade): boolean =>
  decodeVersion(release).kind === 'release' &&
  release.past === 'subtype' &&
  release.future === null &&
  isDeepStrictEqual(release.interface.methods, restored.interface.methods)

/** Copies the author's reverse transform function and its files, keeping their relative paths. */
const copyUndo = (from: string, { module, files }: BuiltTransform, copied: Parts['copied']): string =>
  copyModule(`${from}.undo`, module, files, copied)

function writtenTransform(from: string, isCommand: boolean, undo: BuiltTransform, { texts, copied }: Parts): string {
  const name = `./${from}.conversion.js`
  const written = copyUndo(from, undo, copied)
  texts[name] = isCommand ? again(written) : linkedTransformText(written)
  return name
}

const again = (module: string): string => `export { default } from '${module}'\n`

/**
 * Generates the rollback's future simulation object, which serves the restored version on peers that have not rolled back yet.
 * The upgrade's past simulation object does the same job, so it is reused.
 */
function generateFuture({ upgrade, replaced, built }: ChangedClass, { texts, copied }: Parts): string | null {
  const { past, from, to } = upgrade
  if (past === null) return null
  const name = `./${from}.future.js`
  const methods = withoutFormMethods(replaced.upgrade.interface.methods)
  texts[name] =
    past === 'subtype' || !decodeVersion(upgrade).isTranslating
      ? passingText(from!, methods, methods)
      : again(copyModule(`${to}.past`, past.module, collectModuleFiles(past.module, built.modules), copied))
  return name
}

/**
 * Generates the rollback's past simulation object, which serves callers of the undone version on top of the restored code. It
 * reuses the upgrade's future simulation object if there is one.
 */
function generatePast({ upgrade, replaced, built }: ChangedClass, { texts, copied }: Parts): string {
  const { future, past, from, to, interface: own } = upgrade
  const name = `./${from}.past.js`
  const served = (module: string): string =>
    isService(own)
      ? sharedServiceText(module, releasesOf(upgrade))
      : built.again === undefined
        ? again(module)
        : sharedSimulationText(module, [built.again])
  if (future !== null) {
    const module = copyModule(`${to}.future`, future.module, collectModuleFiles(future.module, built.modules), copied)
    // The future adapter of a correction translates nothing, and exports the author's adapter under a name.
    const isSuperseding = decodeVersion(upgrade).future === 'superseding'
    const written = `./${from}.written.js`
    if (isSuperseding) texts[written] = `export { Future as default } from '${module}'\n`
    texts[name] = served(isSuperseding ? written : module)
    return name
  }
  const passing = `./${from}.passing.js`
  const keepsApi = past !== null && !decodeVersion(upgrade).isTranslating
  const methods = keepsApi ? replaced.upgrade.interface.methods : {}
  texts[passing] =
    !keepsApi && isPlainService(own)
      ? `${AWAY}export default Away\n`
      : passingText(to, withoutFormMethods(own.methods), methods)
  texts[name] = served(passing)
  return name
}

/**
 * With `past: 'subtype'`, the derived simulation objects of older versions accessed the state directly. After the rollback, the
 * rollback's past simulation object sits between them and the state, so it has to forward their requests.
 */
function passingForms(past: string, { upgrade, replaced }: ChangedClass, { texts }: Parts): string {
  if (upgrade.past !== 'subtype' || !hasFormMethods(replaced.upgrade.interface.methods)) return past
  const name = encodeModule(upgrade.from!, { role: 'passingPast' })
  texts[name] =
    `import Past from '${past}'\nimport { passingForms } from 'upstart-peer/forms/linked'\nexport default passingForms(Past)\n`
  return name
}

/**
 * The past simulation object for an HTTP service that had no future simulation object. It tells clients to retry later, when a
 * corrected version may be running.
 */
export const AWAY = `import { HttpSimulation } from 'upstart-peer/http'
class Away extends HttpSimulation {
  async fetch() {
    return new Response('this version was rolled back; a later one will serve you\\n', { status: 503, headers: { 'retry-after': '60' } })
  }
}
`

/** Returns the source of a simulation object that forwards a method if the delegate has that method, and refuses all other methods. */
function passingText(name: string, methods: Interface['methods'], served: Interface['methods']): string {
  const bodies = Object.keys(methods).map((method) =>
    Object.hasOwn(served, method)
      ? `  ${method}(...args) { return this.context.delegate.${method}(...args) }`
      : `  ${method}() { throw new CallError('Disallowed', 'this version was rolled back') }`
  )
  return `import { CallError } from 'upstart-peer'
export default class ${name} {
  static methods = ${JSON.stringify(methods)}
  constructor(context) { this.context = context }
${bodies.join('\n')}
}
`
}

/**
 * Generates the transform function for peers that never ran the undone version. These peers keep their state. They also carry
 * over any data that the undone version's future simulation object has stored for its callers.
 */
function handOver({ upgrade: { from, future } }: ChangedClass, { texts }: Parts): string | null {
  if (future === null) return null
  const name = `./${from}.skipped.js`
  texts[name] = "import { handOver } from 'upstart-peer/forms/linked'\nexport default handOver()\n"
  return name
}

/** The rollback needs only the provided functions of the version that it restores, because a peer may never get the others. */
function bothNeeds(one: Needs | undefined, other: Needs | undefined): Needs | null {
  const files = [...new Set([...(one?.files ?? []), ...(other?.files ?? [])])]
  const needs: Needs = {
    ...(one?.network === true || other?.network === true ? { network: true } : {}),
    ...(files.length === 0 ? {} : { files }),
    ...(one?.provided === undefined ? {} : { provided: one.provided })
  }
  return Object.keys(needs).length === 0 ? null : needs
}
