/**
 * Generates the sources of a first or next version. The generated sources pass `check` and `pack` without edits. A
 * version that replaces aborted versions also gets a transform function from every version that peers may be running (SPEC R1,
 * R2).
 */

import { formatSome } from '../../../src/format.ts'
import { HTTP_METHOD } from '../../../src/http-method.ts'
import type { ClassUpgrade, Interface, MethodDeclaration } from '../../../src/upgrade/manifest.ts'
import type { ObjectProgram, TransformProgram } from '../../../src/upgrade/program.ts'
import { AMONG_MEMBERS } from '../../../src/versions/form-methods.ts'
import type { MigrationStep } from '../../library/forms/in-steps.ts'

/** The facts about a class that determine how the form of its next version is generated (see `form-scaffold.ts`). */
export interface FormBase {
  /** Whether the class already has a form, which the next version has to override. */
  hasForm: boolean
  /** Whether the next version's derived simulation objects can run on peers that still run this version. */
  acceptsRequests: boolean
}

/** The contents of each generated file, by its path in the upgrade's directory. */
export type Sources = Record<string, string>

/** Converts a class name to a file name, for example 'ColorSet' to 'color-set'. */
export const fileNameOf = (className: string): string =>
  className
    .replaceAll(/([a-z0-9])([A-Z])/g, '$1-$2')
    .replaceAll('_', '-')
    .toLowerCase()

/** Some classes of a version: their entries in upgrade.ts, and their files. */
export interface GeneratedClasses {
  classes: string[]
  sources: Sources
}

/** Formats the number of a version, or the prefix of its hash. */
const formatEntryName = (name: string): string => (/^\d{1,7}$/.test(name) ? name : literal(name))

/** Returns the source of upgrade.ts, with imports for the helpers that its classes use. */
export function upgradeFile(
  version: number,
  description: string,
  classes: readonly string[],
  replaces: readonly string[] = []
): string {
  const uses = (name: string): boolean => classes.some((text) => text.includes(`${name}(`))
  const used = ['guard', 'rolling', 'where'].filter(uses)
  const voting = uses('amongMembers') ? "import { amongMembers } from 'upstart-peer/replicated'\n" : ''
  return `import { ${['defineUpgrade', ...used].join(', ')} } from 'upstart-peer'
${voting}
export default defineUpgrade({
  version: ${version},
  description: '${description}',${replaces.length === 0 ? '' : `\n  replaces: [${replaces.map(formatEntryName).join(', ')}],`}
  classes: {
${classes.join(',\n')}
  }
})
`
}

/** Returns the upgrade.ts that introduces classes. @param fieldsOf returns further fields of a class, each after a comma */
export function firstUpgradeFile(
  classes: readonly string[],
  version: number,
  fieldsOf = (_name: string) => ''
): string {
  const isNew = version === 1 ? '' : 'new: true, '
  const named = classes.map((name) => `    ${name}: { ${isNew}object: './${fileNameOf(name)}.ts'${fieldsOf(name)} }`)
  return upgradeFile(version, version === 1 ? 'the first version' : `add ${formatSome(classes)}`, named)
}

/** Generates the first version of classes that store named strings. */
export function firstVersion(classes: readonly string[], version = 1): Sources {
  const sources: Sources = { 'upgrade.ts': firstUpgradeFile(classes, version) }
  for (const name of classes) sources[`${fileNameOf(name)}.ts`] = firstClass(name)
  sources['models.ts'] =
    `/** The models of the classes, as plain values. "upstart check" tests the code of the next version against them. */
import { alike, defineType, oneOf } from 'upstart-peer/spec'

/** A model's state mirrors what the class stores, which is the entries of \`context.state\`. */
type Entries = Readonly<Record<string, string>>

const name = alike('a', 'b')
const text = oneOf('one', 'two')
${classes.map(formatModel).join('')}`
  return sources
}

const firstClass = (name: string): string => `import type { ObjectContext } from 'upstart-peer'

export default class ${name} {
  /** The methods that callers may call. Mutators change the state, one at a time. Observers only read the state, and may run concurrently. */
  static methods = { put: 'mutator', remove: 'mutator', get: 'observer' } as const
  readonly context: ObjectContext<typeof ${name}>
  constructor(context: ObjectContext<typeof ${name}>) {
    this.context = context
  }

  /** Changes to \`context.state\` are written to disk before the caller gets the response. */
  put(name: string, text: string): void {
    this.context.state.put(\`text/\${name}\`, text)
  }
  remove(name: string): void {
    this.context.state.delete(\`text/\${name}\`)
  }
  get(name: string): string | null {
    return (this.context.state.get(\`text/\${name}\`) as string | undefined) ?? null
  }
}
`

const formatModel = (name: string): string => `
export const ${name} = defineType({
  initial: {} as Entries,
  methods: ({ observer, mutator }) => ({
    put: mutator([name, text], (stored, name, text) => ({ ...stored, [\`text/\${name}\`]: text })),
    remove: mutator([name], (stored, name) =>
      Object.fromEntries(Object.entries(stored).filter(([key]) => key !== \`text/\${name}\`))
    ),
    get: observer([name], (stored, name) => stored[\`text/\${name}\`] ?? null)
  })
})
`

/**
 * A class's access rules, needs and hosts. They are copied to the next version, which would otherwise be open to every caller
 * and installed on every peer.
 */
interface Permissions extends Pick<ClassUpgrade, 'access' | 'needs'> {
  /** The peers that host the class, if its schedule selects them by label. */
  hosts?: { readonly labels: Readonly<Record<string, string[]>>; readonly areGroups: boolean } | undefined
}

/** A running class that the next version starts from. */
export interface Running extends Permissions {
  name: string
  interface: Interface
  /** The import path of the class's code, relative to the new sources, such as '../v1/notes.ts'. */
  code: string
  /** The module that exports the class's model under the class's name, or null if there is none. */
  models: string | null
  /** If the newest version is being replaced, the transform functions for the older versions that peers may still be running. */
  ways: readonly Way[]
  /** The facts that are needed to generate the next version's form, or undefined if the next version cannot have a form. */
  form?: FormBase | undefined
}

/** A class that is an external program (SPEC Y1). Its files are next to the new sources. */
export interface RunningProgram extends Permissions {
  name: string
  interface: Interface
  program: ObjectProgram
  ways: readonly Way[]
}

/** Generates the next version of classes and programs, with simulation objects that forward every call. */
export function simulatedClasses(
  version: number,
  running: readonly Running[],
  programs: readonly RunningProgram[]
): GeneratedClasses {
  const classes = [...running.map(formatClassUpgrade), ...programs.map((one) => formatProgramUpgrade(one, true))]
  const sources: Sources = classes.length === 0 ? {} : { 'transform.ts': TRANSFORM }
  for (const { name, ways } of [...running, ...programs]) Object.assign(sources, waySources(fileNameOf(name), ways))
  for (const one of programs) {
    const file = fileNameOf(one.name)
    sources[`future-${file}.ts`] = programSimulation(one, 'Future', version - 1)
    sources[`past-${file}.ts`] = programSimulation(one, 'Past', version)
  }
  for (const one of running) {
    const file = fileNameOf(one.name)
    sources[`${file}.ts`] = nextClass(one)
    sources[`future-${file}.ts`] = simulation(one, 'Future', version - 1, one.code)
    sources[`past-${file}.ts`] = simulation(one, 'Past', version, `./${file}.ts`)
    if (one.models !== null) sources[`${file}-spec.ts`] = specification(one.name, one.models)
  }
  return { classes, sources }
}

/**
 * Generates the models.ts that re-exports the models of the running classes, if any class has a model.
 * @param advice a comment for the author, to put at the top of the file
 */
export function modelSources(running: readonly Running[], advice?: string): Sources {
  const lines = running.flatMap(({ name, models }) => (models === null ? [] : `export { ${name} } from '${models}'\n`))
  const comment = advice === undefined ? '' : `/** The models of the classes. ${advice} */\n`
  return lines.length === 0 ? {} : { 'models.ts': comment + lines.join('') }
}

export const MODEL_ADVICE = 'If you change how a class behaves or what it stores, write its new model here.'

const DEFAULT_SCHEDULE =
  '      // By default, one canary peer upgrades first, and the members of a group upgrade one at a time. See docs/reference/schedules.md.'

export function scheduleField({ hosts }: Permissions): string {
  if (hosts === undefined) return DEFAULT_SCHEDULE
  const oneAtATime = hosts.areGroups ? "rolling({ by: 'group', unavailable: 1 }), " : ''
  return `      schedule: {
        when: where(${literal(hosts.labels)}),
        constraints: [${oneAtATime}guard({ failedAbove: 0, unhealthyAbove: 0, worseThanBaseline: true })]
      }`
}

/** Formats the fields that have a value, one per line. */
export const formatFields = (fields: object, indent: string): string =>
  Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${indent}${name}: ${literal(value)},\n`)
    .join('')

/** Returns undefined for an empty list or object, so that `formatFields` omits it. */
export const unlessEmpty = <Value extends object>(value: Value | undefined): Value | undefined =>
  Object.keys(value ?? {}).length === 0 ? undefined : value

export const permissionFields = ({ access, needs }: Permissions): string => formatFields({ access, needs }, '      ')

export function formatClassUpgrade({ name, models, ways, ...permissions }: Running): string {
  const file = fileNameOf(name)
  const spec =
    models === null
      ? `      // The specification for "upstart check". See docs/reference/check.md.
      // spec: './${file}-spec.ts',`
      : `      spec: './${file}-spec.ts',`
  return `    ${name}: {
      object: './${file}.ts',
      // The new version opens the existing state. If the format changes, add a migration, and a reverse migration for "upstart undo":
      // transform: './transform.ts',
      // undo: './undo/transform.ts',${waysField(file, ways)}
      future: './future-${file}.ts',
      past: './past-${file}.ts',
${spec}
${permissionFields(permissions)}${scheduleField(permissions)}
    }`
}

/** @param isSubtype whether old clients reach the new program without an adapter */
export function formatProgramUpgrade(
  { name, program, ways, ...permissions }: RunningProgram,
  isSubtype = false
): string {
  const adapter = `'./past-${fileNameOf(name)}.ts'`
  const past = isSubtype
    ? `// Old clients reach the new program directly, and its responses may gain fields. To translate for them, write ${adapter} here.
      past: 'subtype'`
    : `past: ${adapter}`
  const { command, files, exclude, environment, directory, methods, calls, health, http, listen } = program
  const { early, writesWithin, failureStatuses, healthPath, interchangeable, application } = program
  const code = { command, files: unlessEmpty(files), directory, exclude, environment, application }
  const api = {
    methods: unlessEmpty(methods),
    calls: unlessEmpty(calls),
    interchangeable,
    health,
    healthPath,
    http: http || undefined
  }
  const serving = { listen: listen === 'socket' ? undefined : listen, early: early || undefined }
  const fields = formatFields({ ...code, ...api, ...serving, writesWithin, failureStatuses }, ' '.repeat(8))
  const state =
    application === undefined
      ? 'The new program opens the existing state. If the format changes, add a migration, and a reverse migration for "upstart undo".'
      : 'The commands in "application" migrate the data. To write a migration and its reverse by hand instead, remove that field.'
  return `    ${name}: {
      object: {
${fields.replace(/,\n$/, '')}
      },
      // ${state}
      // Each can be a module, as below, or a command.
      // transform: './transform.ts',
      // undo: './undo/transform.ts',${waysField(fileNameOf(name), ways)}
      future: './future-${fileNameOf(name)}.ts',
      ${past},
${permissionFields(permissions)}${scheduleField(permissions)}
    }`
}

/** Returns the imports with which a class extends its previous version. */
export const formerImports = (code: string): string =>
  `import type { Extendable } from 'upstart-peer'\nimport Former from '${code}'`
export const FORMER_BASE = '(Former as Extendable<typeof Former>)'
export const INHERITS =
  'Inherits every method of the previous version. Override the methods that change, and add, rename or remove methods in `static methods`. To change the types of a method, see "Typed state" in docs/tasks/classes.md.'
export const SERVES_OLD_CLIENTS = `  /** Existing clients run this class, and so get its bug fixes, unless it changes the data or a signature. */
  static servesOldClients = true`
/** The clients of earlier versions run the new code, so the check refuses a change of behaviour that is not declared. */
export const CHANGES_FIELD = `      // List the methods whose behaviour changes on purpose, as in a bug fix:
      // changes: ['METHOD'],`

export const nextClass = ({ name, code }: Pick<Running, 'name' | 'code'>): string => `${formerImports(code)}

/** ${INHERITS} */
export default class ${name} extends ${FORMER_BASE} {
  static override methods = { ...Former.methods } as const
}
`

const formatDeclaration = ({ kind, concurrent, idempotent }: MethodDeclaration): string =>
  `{ kind: '${kind}', ${concurrent === true ? 'concurrent: true, ' : ''}${idempotent === true ? 'idempotent: true, ' : ''}stateless: true }`

const roleText = (when: 'Future' | 'Past', delegate: number): string =>
  when === 'Future'
    ? `Serves callers of version ${delegate + 1} on peers that still run version ${delegate}.`
    : `Serves callers of version ${delegate - 1} on peers that run version ${delegate}.`

/** Returns the source of a simulation object that forwards HTTP requests and method calls to a program. */
function programSimulation(
  { name, interface: { methods }, program: { http } }: RunningProgram,
  when: 'Future' | 'Past',
  delegate: number
): string {
  const named = Object.entries(methods).filter(([method]) => method !== HTTP_METHOD)
  const role =
    roleText(when, delegate) + (when === 'Past' ? ' It is used only if "past" in upgrade.ts names this file.' : '')
  if (!http) return `import { adapterOf } from 'upstart-peer'\n\n${adapterText(`${when}${name}`, named, role)} {}\n`
  const passed = named.map(
    ([method]) => `
  ${method}(...args: Value[]): Promise<Value> {
    return this.context.delegate.${method}(...args)
  }`
  )
  const statics = `
  static override methods = {
    ...HttpSimulation.methods,
${named.map(([method, one]) => `    ${method}: ${formatDeclaration(one)}`).join(',\n')}
  } as const`
  return `import { HttpSimulation } from 'upstart-peer/http'${named.length === 0 ? '' : "\nimport type { Value } from 'upstart-peer'"}

/** ${role} */
export default class ${when}${name} extends HttpSimulation {${named.length === 0 ? '' : statics}
  /** \`next\` sends the request to the program of version ${delegate}. */
  async fetch(request: Request): Promise<Response> {
    // To convert the JSON responses of a route:
    // if (new URL(request.url).pathname === '/items') return await this.nextJson(request, (json: { items: unknown }) => json.items)
    return await this.next(request)
  }${passed.join('')}
}
`
}

/** Returns the source of a simulation object that forwards every call to its delegate. */
export function simulation(
  { name, interface: { methods } }: Pick<Running, 'name' | 'interface'>,
  when: 'Future' | 'Past',
  delegate: number,
  module: string
): string {
  return `import { adapterOf, type SimulationContext } from 'upstart-peer'
import type ${name} from '${module}'

${adapterText(`${when}${name}`, Object.entries(methods), `${roleText(when, delegate)} \`delegate\` is the object of version ${delegate}.`)} {
  declare readonly context: SimulationContext<${name}>
}
`
}

/** Returns the source of an adapter that forwards every method. The caller appends the class body. */
const adapterText = (name: string, methods: readonly [string, MethodDeclaration][], comment: string): string =>
  `/** \`stateless\` means that the method stores nothing and calls its delegate at most once. Remove the flag from a method that no longer meets these conditions. */
const methods = {
${methods.map(([method, one]) => `  ${method}: ${formatDeclaration(one)}`).join(',\n')}
} as const

/**
 * ${comment}
 * To translate a method, remove it from \`forwards\` and write it in the class.
 */
export default class ${name} extends adapterOf({ methods }, { forwards: ${literal(methods.map(([method]) => method))} })`

export const TRANSFORM = `import type { TransformContext } from 'upstart-peer'
import { copyFiles } from 'upstart-peer/files'

/** The migration, which converts the old state to the new format. It may be killed and rerun from the start. If it throws, the peer keeps the old version. */
export default function transform({ old, new: next }: TransformContext): void {
  for (const [key, value] of old.state.entries()) next.state.put(key, value)
  // This is needed only for objects that store files.
  copyFiles(old, next)
}
`

export const specification = (name: string, models: string): string => `import { defineSpec } from 'upstart-peer/spec'
import { ${name} as Old } from '${models}'
import { ${name} as New } from './models.ts'

/** Callers of both versions see the same state. If you change a model, describe here how the two versions relate. See docs/reference/check.md. */
export default defineSpec({ old: Old, new: New })
`

/** The type declarations for a transform function whose sources are not available. */
export const TRANSFORM_DECLARATION = `import type { TransformFunction } from 'upstart-peer'

/** Types for the running code, which was extracted from its upgrade file. */
declare const transform: TransformFunction
export default transform
`

/**
 * Returns the type declarations for a class whose sources are not available.
 * @param types the declarations of its methods, from its bundle
 */
export function declarationFile(name: string, { methods }: Interface, types = '', hasForm = false): string {
  const names = Object.keys(methods)
  const isReplicated = names.some((method) => AMONG_MEMBERS.test(method))
  const untyped = names.filter(
    (method) => !AMONG_MEMBERS.test(method) && !new RegExp(`^  ${method}[(<]`, 'm').test(types)
  )
  const declared = Object.entries(methods).map(([method, one]) => `readonly ${method}: ${JSON.stringify(one)}`)
  const own = [
    ...(isReplicated ? [] : [`  static methods: { ${declared.join('; ')} }`, '  constructor(context: any)']),
    ...(hasForm ? ['  static form: any'] : []),
    ...untyped.map((method) => `  ${method}(...args: any[]): ${isReplicated ? 'Promise<any>' : 'any'}`)
  ]
  // TypeScript merges an interface and a class of the same name. Below, `unknown` becomes `any`, so that missing types do not
  // break subclasses.
  const known = types.replace(/^\/\/.*\n/, '').replace(`export interface ${name} {`, `interface ${name} {`)
  return `${isReplicated ? "import { Replicated } from 'upstart-peer/replicated'\n\n" : ''}/** Types for the running code, which was extracted from its upgrade file. */
declare class ${name}${isReplicated ? ' extends Replicated' : ''} {
${own.join('\n')}
}
export default ${name}
${known === '' ? '' : `\n${known.replaceAll(/\bunknown\b/g, 'any')}`}`
}

/** A migration that the new sources import from `module`. */
export type WayStep = Omit<MigrationStep, 'transform'> & { module: string }

/** The conversion of a class from a version that peers may run to version `to`, which precedes the new version. */
export interface Way {
  /** The number of that version, or the prefix of its hash. */
  name: string
  to: number
  /** The modules to run in order, a program whose files are next to the new sources, or undefined if the author has to write it. */
  transform: WayStep[] | TransformProgram | undefined
}

/** Formats plain data as a TypeScript literal. */
export function literal(value: unknown): string {
  if (typeof value === 'string')
    return `'${JSON.stringify(value).slice(1, -1).replaceAll('\\"', '"').replaceAll("'", "\\'")}'`
  if (Array.isArray(value)) return `[${value.map(literal).join(', ')}]`
  if (typeof value !== 'object' || value === null) return String(value)
  return `{ ${Object.entries(value)
    .map(([name, one]) => `${literalKey(name)}: ${literal(one)}`)
    .join(', ')} }`
}

export const literalKey = (name: string): string => (/^[A-Za-z_]\w*$/.test(name) ? name : literal(name))

/** Returns the name of the module that converts the state of an older version. */
export const wayFile = (file: string, name: string): string => `${file}-from-${name}.ts`
const isCommand = (transform: Way['transform']): transform is TransformProgram =>
  transform !== undefined && !Array.isArray(transform)

/** A class with a form needs a module even if no earlier migration applies, because its own form may convert entries. */
const hasModule = ({ transform }: Way, hasForm: boolean): boolean =>
  !isCommand(transform) && (hasForm || transform?.length !== 0)

/** Returns the source of a class's `ways` field in upgrade.ts. */
export function waysField(file: string, ways: readonly Way[], hasForm = false): string {
  if (ways.length === 0) return ''
  const format = (way: Way): string => {
    if (!isCommand(way.transform)) return hasModule(way, hasForm) ? `'./${wayFile(file, way.name)}'` : 'null'
    const { command, files, exclude, environment } = way.transform
    return `{\n${formatFields({ command, files: unlessEmpty(files), exclude, environment }, ' '.repeat(8))}      }`
  }
  const { to } = ways[0]!
  const hint = ways.some(({ transform }) => isCommand(transform))
    ? `
      // (If an adapter has stored writes of version ${to}, they are in UPSTART_FUTURE_STATE_${to}, not in UPSTART_FUTURE_STATE.)`
    : ''
  return `
      // Peers that never ran version ${to} run these migrations instead of "transform". Null leaves the state unchanged.${hint}
      ways: { ${ways.map((way) => `${formatEntryName(way.name)}: ${format(way)}`).join(', ')} },`
}

/** The new version of a class with a form, and the import path of the class that it extends. */
interface FormedWay {
  version: number
  former: string
}

/** Generates the modules that the `ways` field names. */
export function waySources(file: string, ways: readonly Way[], form?: FormedWay): Sources {
  const written = ways.filter((way) => hasModule(way, form !== undefined))
  return Object.fromEntries(written.map((way) => [wayFile(file, way.name), wayModule(file, way, form)]))
}

function wayModule(file: string, { name, to, transform }: Way, form: FormedWay | undefined): string {
  if (!Array.isArray(transform))
    return `import type { TransformContext } from 'upstart-peer'

/** Converts the state of version ${name} to the new format. Peers at version ${name} cannot upgrade until you implement this. */
export default function transform(_context: TransformContext): void {
  throw new Error('the migration from version ${name} is not implemented yet')
}
`
  const imports = transform.map(({ module }, at) => `import step${at + 1} from ${literal(module)}\n`)
  if (form !== undefined) imports.push(`import Former from ${literal(form.former)}\nimport Class from './${file}.ts'\n`)
  const steps = transform.map(
    ({ module: _, ...step }, at) => `  { transform: step${at + 1},${literal(step).slice(1)},\n`
  )
  return `import { inSteps } from 'upstart-peer/forms'
${imports.join('')}
/**
 * Migrates peers at version ${name} with the migrations that lead to version ${to}${form === undefined ? '' : ', and then by the form of the new class'}.
 * If one of these migrations is faulty, replace it here. If you give this version a "transform", add it as the last step.
 */
export default inSteps([
${steps.join('')}]${form === undefined ? '' : `, { from: ${to}, to: ${form.version}, Former, Class }`})
`
}
