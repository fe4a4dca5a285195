/**
 * The rollback of a class that is a server, or was one in the previous version (SPEC X11). It brings back the previous version's module as
 * peers have it, and has no adapters. Its `downgrade` constraint lets each member check that the author allows the rollback.
 */
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { defaultSchedule } from '../../../src/schedule/dsl.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { ClassDefinition, UpgradeDefinition } from '../../../src/upgrade/define.ts'
import type { ClassUpgrade, Manifest } from '../../../src/upgrade/manifest.ts'
import type { Needs } from '../../../src/upgrade/permissions.ts'
import { moduleOfRelease } from '../../../src/upgrade/same-release.ts'
import { findServer } from '../../../src/upgrade/server.ts'
import { withTemporaryDirectory } from '../../files/temporary-directories.ts'
import { type BuiltUpgrade, buildTexts, type ClassesBefore } from './built-upgrade.ts'
import { copyModule, linkedTransformText } from './derived.ts'
import { type DerivedWayBack, deriveWayBack, lackOf } from './derived-way-back.ts'
import { type ClassInForce, classesInForce, formerCode } from './former-code.ts'

/** Whether a class upgrade leads to a server or away from one. */
function touchesServer(upgrade: ClassUpgrade, before: ClassesBefore): boolean {
  if (upgrade.from === null) return false
  return findServer(upgrade) !== undefined || findServer(before.get(upgrade.from)?.upgrade) !== undefined
}

/** Whether the author of a server has written `undo: 'never'`. One such class is enough, because a rollback undoes a whole version. */
export const forbidsRollback = (classes: readonly { schedule: Schedule }[]): boolean =>
  classes.some((one) => findServer(one)?.undo === 'never')

/** Why a class of any kind has no rollback, with what its author has to add; undefined if it has one. */
export function findLack(upgrade: ClassUpgrade, built: BuiltUpgrade, before: ClassesBefore): string | undefined {
  if (!touchesServer(upgrade, before)) return lackOf(upgrade, built)
  if (upgrade.transform === null || built.undo.has(upgrade.to)) return undefined
  const never = findServer(upgrade) === undefined ? '' : `, or write undo: 'never'`
  return `this version migrates the data of ${upgrade.to}; name the migration back, as in undo: { command: ['./migrate-back.sh'] }${never}`
}

/** Derives the rollback of an upgrade whose classes may be of any kind. @param paths upgrade files of earlier versions */
export async function deriveRollback(
  upgrade: Envelope<Manifest>,
  built: BuiltUpgrade,
  before: ClassesBefore,
  paths: readonly string[]
): Promise<DerivedWayBack> {
  const servers = upgrade.content.classes.filter((one) => touchesServer(one, before))
  const others = upgrade.content.classes.filter((one) => !servers.includes(one))
  const rest = await deriveWayBack(
    { ...upgrade, content: { ...upgrade.content, classes: others } },
    built,
    before,
    paths
  )
  if (servers.length === 0) return rest
  const parts: Parts = { texts: {}, copied: new Map() }
  const classes: ClassDefinition[] = []
  for (const one of servers) classes.push(await defineWayBack(one, before.get(one.from!)!, built, paths, parts))
  const definition: UpgradeDefinition = { ...rest.definition, classes: [...rest.definition.classes, ...classes] }
  const build = async (): Promise<BuiltUpgrade> => {
    const own = await withTemporaryDirectory(join(tmpdir(), 'upstart-undo-'), (directory) =>
      buildTexts(directory, { ...definition, classes }, parts.texts, parts.copied)
    )
    if (rest.definition.classes.length === 0) return own
    const other = await rest.build()
    return {
      ...other,
      classes: [...other.classes, ...own.classes],
      modules: new Map([...other.modules, ...own.modules]),
      declared: new Map([...other.declared, ...own.declared])
    }
  }
  return { definition, build }
}

/** The modules that are generated, and the built files that they import. */
interface Parts {
  texts: Record<string, string>
  copied: Map<string, Uint8Array>
}

const reexport = (module: string): string => `export { default } from '${module}'\n`

async function defineWayBack(
  upgrade: ClassUpgrade,
  replaced: ClassInForce,
  built: BuiltUpgrade,
  paths: readonly string[],
  { texts, copied }: Parts
): Promise<ClassDefinition> {
  const { upgrade: old, entry } = replaced
  const server = findServer(old)
  const role = server !== undefined ? 'server' : old.object.endsWith('.object.js') ? 'object' : 'class'
  const object = moduleOfRelease(old.to, undefined, role)
  texts[object] = reexport(copyModule(`${old.to}.former`, old.object, await formerCode(replaced, paths), copied))
  const undo = built.undo.get(upgrade.to)
  const transform = `./${old.to}.conversion.js`
  if (undo !== undefined) {
    const written = copyModule(`${old.to}.undo`, undo.module, undo.files, copied)
    texts[transform] = undo.module.endsWith('.undo.js') ? reexport(written) : linkedTransformText(written)
  }
  const { when, constraints } = defaultSchedule(true)
  return {
    from: upgrade.to,
    to: old.to,
    object,
    transform: undo === undefined ? null : transform,
    // Members that never left the previous version keep their data in place.
    ways: [{ from: entry.hash, transform: null }],
    future: null,
    past: null,
    schedule: { when, constraints: server === undefined ? constraints : [...constraints, server] },
    simulate: null,
    needs: undo === undefined ? (old.needs ?? null) : addFiles(old.needs, upgrade.needs),
    access: old.access ?? null,
    spec: null
  }
}

/** The migration back reads the data of the version that is undone, so it may need the programs and settings of that version. */
function addFiles(own: Needs | undefined, other: Needs | undefined): Needs | null {
  const files = [...new Set([...(own?.files ?? []), ...(other?.files ?? [])])]
  return files.length === 0 ? (own ?? null) : { ...own, files }
}

/**
 * The constraints that mark one class of a rollback, derived or written by hand. `finish` is left out, because the version that comes back
 * was finished before, and the next version must not wait for that again.
 *
 * @param undone the upgrade that is rolled back
 * @param parents the entries before it
 */
export function markRollback(
  rollback: ClassUpgrade,
  undone: Manifest,
  parents: readonly Envelope<Manifest>[]
): Schedule['constraints'] {
  const server = findServer(rollback)
  const came = undone.classes.find(({ to }) => to === rollback.from)
  const marks: Schedule['constraints'][number][] = []
  if (server !== undefined) {
    const { finish: _, ...kept } = server
    marks.push(kept)
  }
  if (came === undefined || (server === undefined && findServer(came) === undefined)) return marks
  const standing = classesInForce(parents.filter(({ hash }) => undone.replaces?.includes(hash) !== true))
  const former = standing.get(rollback.to) ?? standing.get(came.from ?? '')
  return [...marks, { kind: 'downgrade', to: former?.entry.content.version ?? undone.version - 1 }]
}
