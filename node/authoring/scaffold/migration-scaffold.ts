/**
 * Generates the next version of classes for a change that no form can describe: a migration, its reverse and both adapters. They
 * start by copying every entry and forwarding every call.
 */
import type { Interface } from '../../../src/upgrade/manifest.ts'
import { derivedVersions } from '../pack/checks/earlier-versions.ts'
import { isSameSignature, readSignatures } from '../pack/checks/signatures.ts'
import type { ClassInForce } from '../pack/rollback/former-code.ts'
import {
  CHANGES_FIELD,
  fileNameOf,
  type GeneratedClasses,
  literal,
  nextClass,
  permissionFields,
  type Running,
  type Sources,
  scheduleField
} from './scaffold.ts'

/** An older version whose derived adapter reads the stored entries, and so has to be replaced by a hand-written one. */
export interface OlderVersion {
  version: number
  /** The version that its adapter calls. */
  next: number
  methods: Interface['methods']
  /** The methods that the next version lacks, or has with another signature. */
  untranslated: string[]
}

export interface MigratedClass extends Running {
  older: readonly OlderVersion[]
}

/**
 * @param lineage the versions of a class, newest first
 * @param retired the newest retired version
 */
export async function listOlderAdapters(
  lineage: readonly ClassInForce[],
  paths: readonly string[],
  retired: number
): Promise<OlderVersion[]> {
  const older: OlderVersion[] = []
  for (const { version, next, methods } of derivedVersions(lineage).filter((one) => one.version > retired)) {
    const own = lineage.find(({ entry }) => entry.content.version === version)
    const before = own && (await readSignatures(own, lineage, paths))
    const after = await readSignatures(next, lineage, paths)
    const isSame = (method: string): boolean => {
      const one = before?.get(method)
      const other = after.get(method)
      if (next.upgrade.interface.methods[method]?.kind !== methods[method]!.kind) return false
      return one === undefined || other === undefined || isSameSignature(one, other)
    }
    const untranslated = Object.keys(methods).filter((method) => !isSame(method))
    older.unshift({ version, next: next.entry.content.version, methods, untranslated })
  }
  return older
}

export const olderFile = (className: string): string => `older-${fileNameOf(className)}.ts`

export function migratedClasses(version: number, classes: readonly MigratedClass[]): GeneratedClasses {
  const sources: Sources = {}
  for (const one of classes) {
    const file = fileNameOf(one.name)
    sources[`${file}.ts`] = nextClass(one)
    sources[`transform-${file}.ts`] = migration(
      one,
      `The migration, which converts the data to the format of version ${version}.`
    )
    sources[`undo-${file}.ts`] = migration(
      one,
      `The reverse migration, which "upstart undo" runs on the data of version ${version}.`
    )
    sources[`past-${file}.ts`] = pastAdapter(one, version)
    sources[`future-${file}.ts`] = futureAdapter(one, version)
    if (one.older.length > 0) sources[olderFile(one.name)] = olderAdapters(one.older)
  }
  return { classes: classes.map(formatMigratedUpgrade), sources }
}

function formatMigratedUpgrade(running: MigratedClass): string {
  const file = fileNameOf(running.name)
  return `    ${running.name}: {
      object: './${file}.ts',
      transform: './transform-${file}.ts',
      undo: './undo-${file}.ts',
      past: './past-${file}.ts',
      future: './future-${file}.ts',
${CHANGES_FIELD}
${permissionFields(running)}${scheduleField(running)}
    }`
}

/** A class that can have a form keeps no files. */
function migration({ form }: Running, purpose: string): string {
  const imports = form === undefined ? "\nimport { copyFiles } from 'upstart-peer/files'" : ''
  return `import type { TransformContext } from 'upstart-peer'${imports}

/** ${purpose} The new state starts empty, so it also copies what does not change. */
export default function transform({ old, new: next }: TransformContext): void {
  for (const [key, value] of old.state.entries()) {
    next.state.put(key, value)
  }${form === undefined ? '\n  copyFiles(old, next)' : ''}
}
`
}

const TRANSLATING =
  'To translate a method, remove it from `forwards`, and write it with calls of `this.context.delegate`.'

const forwardsOf = ({ interface: { methods } }: Running): string => literal(Object.keys(methods))

function pastAdapter(running: MigratedClass, version: number): string {
  const { name, code, older } = running
  const imports = `import { withOlderAdapters } from 'upstart-peer/forms'\nimport older from './${olderFile(name)}'\n`
  return `import { adapterOf, type SimulationContext } from 'upstart-peer'
${older.length === 0 ? '' : imports}import Former from '${code}'
import type ${name} from './${fileNameOf(name)}.ts'

/**
 * Serves the clients of the previous version on peers that run version ${version}.
 * ${TRANSLATING}
 */
class Past${name} extends adapterOf(Former, { forwards: ${forwardsOf(running)} }) {
  declare readonly context: SimulationContext<typeof ${name}>
}

export default ${older.length === 0 ? `Past${name}` : `withOlderAdapters(Past${name}, older)`}
`
}

function futureAdapter(running: MigratedClass, version: number): string {
  const { name, code } = running
  return `import { adapterOf, type SimulationContext } from 'upstart-peer'
import type Former from '${code}'
import ${name} from './${fileNameOf(name)}.ts'

/**
 * Serves the clients of version ${version} on peers that have not upgraded yet, and after a rollback.
 * ${TRANSLATING}
 */
export default class Future${name} extends adapterOf(${name}, { forwards: ${forwardsOf(running)} }) {
  declare readonly context: SimulationContext<typeof Former>
}
`
}

function olderAdapter({ version, next, methods, untranslated }: OlderVersion): string {
  const forwards = Object.keys(methods).filter((method) => !untranslated.includes(method))
  const bodies = untranslated.map(
    (method) => `
  async ${method}(..._args: unknown[]): Promise<unknown> {
    throw new Error('the adapter of version ${version} does not translate ${method}() yet')
  }
`
  )
  return `/** Serves the clients of version ${version}. Its \`context.delegate\` has the methods of version ${next}. */
class Version${version} extends adapterOf(
  { methods: ${literal(methods)} },
  { forwards: ${literal(forwards)} }
) {${bodies.join('').replaceAll('\n\n', '\n')}}
`
}

const olderAdapters = (older: readonly OlderVersion[]): string => `/**
 * Until now, these versions ran their own classes on the stored entries, which the migration replaces. Each now calls the next
 * version. A forwarded method has the same types there, so translate it if its values have another meaning or unit.
 */
import { adapterOf } from 'upstart-peer'

${older.map(olderAdapter).join('\n')}
export default { ${older.map(({ version }) => `${version}: Version${version}`).join(', ')} }
`
