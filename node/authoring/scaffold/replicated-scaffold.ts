/** Generates the sources of replicated classes, following docs/tasks/replication.md. */
import type { Interface } from '../../../src/upgrade/manifest.ts'
import { Replicated } from '../../library/replicated/replicated.ts'
import {
  CHANGES_FIELD,
  FORMER_BASE,
  fileNameOf,
  firstUpgradeFile,
  formerImports,
  type GeneratedClasses,
  INHERITS,
  literal,
  permissionFields,
  type Running,
  SERVES_OLD_CLIENTS,
  type Sources,
  scheduleField,
  specification,
  waySources,
  waysField
} from './scaffold.ts'

export const isReplicated = ({ methods }: Interface): boolean => Object.hasOwn(methods, 'replicaVote')

/** Generates the first version of classes that store named strings on a majority of their replica group. */
export function firstReplicated(classes: readonly string[], version = 1): Sources {
  const accessOf = (name: string): string => `, access: amongMembers('${name}')`
  const sources: Sources = { 'upgrade.ts': firstUpgradeFile(classes, version, accessOf) }
  for (const name of classes) sources[`${fileNameOf(name)}.ts`] = firstClass(name, version)
  sources['models.ts'] =
    `/** The models of the classes, as plain values. "upstart check" tests the code of the next version against them. */
import { alike, defineType, oneOf } from 'upstart-peer/spec'

type Texts = Readonly<Record<string, string>>

const name = alike('a', 'b')
const text = oneOf('one', 'two')
${classes.map(formatModel).join('')}`
  return sources
}

const firstClass = (
  name: string,
  version: number
): string => `import { mutator, observer, Replicated } from 'upstart-peer/replicated'

/** The stored values survive the loss of any one member of the replica group. See docs/tasks/replication.md. */
export default class ${name} extends Replicated<string> {
  static override methods = { ...Replicated.methods, put: mutator, remove: mutator, get: observer }
  /** The version at which the members call each other. It must be the oldest version that any member may run. */
  static override calls = { ${name}: ${version} }

  async put(name: string, text: string): Promise<void> {
    await this.change(name, () => [text, null])
  }
  async remove(name: string): Promise<void> {
    await this.change(name, () => [undefined, null])
  }
  async get(name: string): Promise<string | null> {
    return (await this.read(name)) ?? null
  }
}
`

const formatModel = (name: string): string => `
export const ${name} = defineType({
  initial: {} as Texts,
  methods: ({ observer, mutator }) => ({
    put: mutator([name, text], (stored, name, text) => ({ ...stored, [name]: text })),
    remove: mutator([name], (stored, name) => Object.fromEntries(Object.entries(stored).filter(([key]) => key !== name))),
    get: observer([name], (stored, name) => stored[name] ?? null)
  })
})
`

/** Generates the next version of replicated classes. */
export function replicatedClasses(version: number, replicated: readonly Running[]): GeneratedClasses {
  const sources: Sources = {}
  for (const one of replicated) {
    const file = fileNameOf(one.name)
    sources[`${file}.ts`] = nextClass(one, version)
    sources[`future-${file}.ts`] = simulation(`./${file}.ts`, version, version - 1)
    sources[`past-${file}.ts`] = simulation(one.code, version - 1, version)
    if (one.models !== null) sources[`${file}-spec.ts`] = specification(one.name, one.models)
    Object.assign(sources, waySources(file, one.ways))
  }
  return { classes: replicated.map(formatReplicatedUpgrade), sources }
}

const simulation = (module: string, version: number, current: number): string =>
  `import { simulationOf } from 'upstart-peer/replicated'
import Answering from '${module}'

/** Serves callers of version ${version} on members that run version ${current}. */
export default simulationOf(Answering)
`

const nextClass = ({ name, code, interface: { calls } }: Running, version: number): string => `${formerImports(code)}

/**
 * ${INHERITS}
 * Members of both versions share the same values. If this version stores them in a different format, it needs a \`static form\` (docs/tasks/replication.md).
 */
export default class ${name} extends ${FORMER_BASE} {
  static override methods = { ...Former.methods }
  /** Keep this at the oldest version that any member may run. A later version can raise it once all members run version ${version}. */
  static override calls = ${literal(calls)}
${SERVES_OLD_CLIENTS}
}
`

function formatReplicatedUpgrade({ name, models, ways, access, ...permissions }: Running): string {
  const file = fileNameOf(name)
  const own = Object.entries(access ?? {}).filter(([method]) => !Object.hasOwn(Replicated.methods, method))
  const members = `amongMembers('${name}')`
  const allowed = own.length === 0 ? members : `{ ...${members}, ...${literal(Object.fromEntries(own))} }`
  return `    ${name}: {
      object: './${file}.ts',${waysField(file, ways)}
      future: './future-${file}.ts',
      past: './past-${file}.ts',
${CHANGES_FIELD}
${models === null ? '' : `      spec: './${file}-spec.ts',\n`}      access: ${allowed},
${permissionFields({ needs: permissions.needs })}${scheduleField(permissions)}
    }`
}
