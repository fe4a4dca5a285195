/**
 * Generates the sources of a next version whose simulation objects, transform function and rollback are derived from forms.
 */
import type { Interface } from '../../../src/upgrade/manifest.ts'
import { acceptsRequests } from '../../library/forms/requests.ts'
import { ownText, usesFiles } from '../pack/rollback/former-code.ts'
import {
  CHANGES_FIELD,
  FORMER_BASE,
  type FormBase,
  fileNameOf,
  formerImports,
  type GeneratedClasses,
  INHERITS,
  modelSources,
  permissionFields,
  type Running,
  SERVES_OLD_CLIENTS,
  type Sources,
  scheduleField,
  upgradeFile,
  waySources,
  waysField
} from './scaffold.ts'

/**
 * Returns the facts that are needed to generate the next version's form, or undefined if the class uses files or is replicated.
 * @param methods the methods of the running class
 * @param text the built module of the running class
 */
export function formBaseOf(methods: Interface['methods'], text: string): FormBase | undefined {
  const own = ownText(text)
  if (usesFiles(own) || Object.hasOwn(methods, 'replicaVote')) return undefined
  return { hasForm: /\bstatic form\s*=/.test(own), acceptsRequests: acceptsRequests(methods, text) }
}

export const canHaveForms = (running: readonly Running[]): boolean => running.every(({ form }) => form !== undefined)

/** Generates the next version of classes, with forms that do not change anything yet. */
export function formedClasses(version: number, running: readonly Running[]): GeneratedClasses {
  const sources: Sources = {}
  for (const one of running) {
    const file = fileNameOf(one.name)
    sources[`${file}.ts`] = classWithForm(one)
    if (one.models !== null) sources[`${file}-spec.ts`] = specification(one.name, one.models)
    Object.assign(sources, waySources(file, one.ways, { version, former: one.code }))
  }
  return { classes: running.map(formatFormedUpgrade), sources }
}

function formatFormedUpgrade({ name, models, ways, ...permissions }: Running): string {
  const file = fileNameOf(name)
  return `    ${name}: {
      object: './${file}.ts',${waysField(file, ways, true)}
${CHANGES_FIELD}
${models === null ? '' : `      spec: './${file}-spec.ts',\n`}${permissionFields(permissions)}${scheduleField(permissions)}
    }`
}

const classWithForm = ({ name, code, form }: Running): string => `import { nextForm } from 'upstart-peer/forms'
${formerImports(code)}

/** ${INHERITS} */
export default class ${name} extends ${FORMER_BASE} {
  /**
   * Describes how the entries of \`context.state\` differ from the previous version's. The adapters, the migration and the rollback
   * are derived from it. See docs/tasks/migrations.md.
   */
  static ${form?.hasForm === true ? 'override ' : ''}form = nextForm(Former, {})
  static override methods = { ...Former.methods } as const
${SERVES_OLD_CLIENTS}
}
`

const specification = (name: string, models: string): string => `import { formSpec } from 'upstart-peer/forms'
import { ${name} as Old } from '${models}'
import { ${name} as New } from './models.ts'
import ${name} from './${fileNameOf(name)}.ts'

export default formSpec(${name}, Old, New)
`

/** Generates a version that only repacks the running classes, so that the version after it can derive its simulation objects from forms. */
export function repackedVersion(version: number, running: readonly Running[]): Sources {
  const sources: Sources = {
    'upgrade.ts': upgradeFile(
      version,
      'the same classes, packed again',
      running.map((one) => {
        const { name, models: _, ...permissions } = one
        return `    ${name}: {
      object: './${fileNameOf(name)}.ts',
      past: 'subtype',
${permissionFields(permissions)}${scheduleField(permissions)}
    }`
      })
    )
  }
  for (const { name, code } of running) sources[`${fileNameOf(name)}.ts`] = `export { default } from '${code}'\n`
  return { ...sources, ...modelSources(running) }
}
