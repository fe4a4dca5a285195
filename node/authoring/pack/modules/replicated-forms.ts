/**
 * Assigns a key to each form of a replicated class (SPEC E10). A form cannot be identified by its position, because the version
 * after a rollback can have a different form at the same position. The key therefore includes the version that introduced the
 * form, and each later version copies the key from its predecessor's bundle.
 */
import { Refusal } from '../../../../src/errors.ts'
import type { ClassDefinition, UpgradeDefinition } from '../../../../src/upgrade/define.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import { type FormFacts, newFormKey, type ReplicatedFacts } from '../../../library/replicated/form-keys.ts'
import { inspectClass } from '../checks/earlier-versions.ts'
import { readParents } from '../parent-files.ts'
import { type BundledFiles, type ClassInForce, formerCode } from '../rollback/former-code.ts'
import { buildModules, bundledPath } from './build.ts'

/** The inputs that determine the form keys of one replicated class in one upgrade. */
export interface FormStep {
  name: string
  upgrade: Pick<UpgradeDefinition, 'version' | 'replaces' | 'again'>
  /** The previous version of the class. */
  former: Pick<Manifest, 'version' | 'replaces'>
  /** Returns the forms that the class had in an earlier version, or undefined if no given upgrade file has the class at that version. */
  formsAt(version: number): Promise<FormFacts[] | undefined>
  notes: string[]
}

/**
 * Adds the form keys to the generated modules of replicated classes, and returns notes for the author.
 * @param texts the generated modules of the upgrade, which are changed in place
 */
export async function addFormKeys(
  texts: Record<string, string>,
  upgrade: UpgradeDefinition,
  directory: string,
  before: ReadonlyMap<string, ClassInForce>,
  paths: readonly string[]
): Promise<string[]> {
  const notes: string[] = []
  for (const definition of upgrade.classes) {
    const { from, object, future, past } = definition
    if (from === null || upgrade.programs[object] !== undefined) continue
    const former = before.get(from)!
    if (!Object.hasOwn(former.upgrade.interface.methods, 'replicaVote')) continue
    const own = await inspectReplicated(bundledPath(object), await buildModules(directory, [object], 'linked'))
    if (own === undefined || (own.forms.length === 1 && upgrade.replaces.length === 0)) continue
    const known = await readForms(former, paths)
    if (!own.usesKeys && own.forms.length > known.length)
      notes.push(
        `${definition.to}: the class extends code that was packed by an earlier release and cannot distinguish the new form from a form that was rolled back. Import the sources of the previous version instead`
      )
    const formsAt = (version: number) => packedForms(version, definition, paths)
    const step = { name: definition.to, upgrade, former: former.entry.content, formsAt, notes }
    const keys = own.usesKeys ? await formKeysOf(own.forms, known, step) : []
    const formerKeys = [...known.map(({ key }) => key), ...keys.slice(known.length)]
    for (const module of new Set([object, future, past]))
      if (module !== null && texts[module] !== undefined)
        texts[module] = keyedText(texts[module], module === object || module === future ? keys : formerKeys)
  }
  return notes
}

const keyedText = (text: string, keys: readonly string[]): string =>
  `${text.replace('export default ', 'const Linked = ')}import { withFormKeys } from 'upstart-peer/forms/linked'\nexport default withFormKeys(Linked, ${JSON.stringify(keys)})\n`

const inspectReplicated = async (module: string, files: BundledFiles): Promise<ReplicatedFacts | undefined> =>
  (await inspectClass(module, files)).replicated

const readForms = async (packed: ClassInForce, paths: readonly string[]): Promise<FormFacts[]> =>
  (await inspectReplicated(packed.upgrade.object, await formerCode(packed, paths)))?.forms ?? []

async function packedForms(
  version: number,
  { from, to }: ClassDefinition,
  paths: readonly string[]
): Promise<FormFacts[] | undefined> {
  for (const entry of await readParents(paths)) {
    const upgrade = entry.content.classes.find((one) => one.to === to || one.to === from)
    if (entry.content.version === version && upgrade !== undefined)
      return await readForms({ upgrade, entry }, [entry.path])
  }
  return undefined
}

/** Returns the key of each form. @param inForce the forms of the previous version */
export async function formKeysOf(
  forms: readonly FormFacts[],
  inForce: readonly FormFacts[],
  step: FormStep
): Promise<string[]> {
  const { version, again } = step.upgrade
  const broughtAgain = again === undefined ? undefined : await step.formsAt(again)
  let known = broughtAgain ?? inForce
  const keys = ['1']
  for (const [at, form] of forms.entries()) {
    if (at === 0) continue
    const { since } = form
    if (since === version) known = []
    else if (since !== undefined && known[at]?.since !== since) known = await declaredForms(since, at, step)
    // A form can keep its key only if the preceding form has kept its key too.
    const same = known[at - 1]?.key === keys[at - 1] ? known[at] : undefined
    if (same === undefined && since === undefined) noteRollback(step)
    const isDeclared = since !== undefined && since !== same?.since
    const isInherited = same !== undefined && known === inForce && !isDeclared
    if (isInherited && isEdited(form, same)) noteEdit(form, at, step)
    // Only the source of the conversions is compared, so edits to helper functions and constants go unnoticed. Remind the
    // author to check.
    else if (isInherited && step.upgrade.replaces.length > 0 && at === inForce.length - 1)
      step.notes.push(
        `${step.name}: its form ${at + 1} is assumed to be the same as in the replaced version. If the form stores its values differently, write "since: ${version}" next to "from"`
      )
    keys.push(same?.key ?? newFormKey(version, at + 1))
  }
  return keys
}

async function declaredForms(since: number, at: number, step: FormStep): Promise<FormFacts[]> {
  const forms = await step.formsAt(since)
  if (forms?.[at] !== undefined) return forms
  throw new Refusal(
    'Malformed',
    `${step.name}: its form ${at + 1} has "since: ${since}", but no upgrade file was given in which version ${since} has such a form`,
    { fix: 'correct the number, or pass that upgrade file as --parent' }
  )
}

/** The bundler appends digits to names that occur twice in a bundle. */
const withoutRenaming = (code: string): string =>
  code.replaceAll(/(?<=\b[A-Za-z_]\w*?)\d+\b|\s/g, '').replaceAll(/\b(\w+):\1\b/g, '$1')

const isEdited = (one: FormFacts, other: FormFacts): boolean =>
  withoutRenaming(one.code) !== withoutRenaming(other.code)

/**
 * Reports conversions that have been edited. Only the author knows whether the form still stores the same values. When a
 * version is replaced, the edit could be either a bug fix or a new form, so the author has to say which it is.
 */
function noteEdit({ since }: FormFacts, at: number, { name, upgrade, former, notes }: FormStep): void {
  const { version } = former
  const problem = `${name}: the conversions of its form ${at + 1} differ from those of version ${version}`
  const different = `if the form stores its values differently, write "since: ${upgrade.version}" next to "from"`
  if (upgrade.replaces.length > 0 && since === undefined)
    throw new Refusal('Malformed', `${problem}, so the class may be unable to read values stored by that version`, {
      fix: `${different}. If you have only fixed a bug in the conversions, write "since: ${version}"`
    })
  notes.push(`${problem}, and the change is treated as a fix to the same form; ${different}`)
}

function noteRollback({ name, upgrade, former, notes }: FormStep): void {
  if (former.replaces === undefined || upgrade.again !== undefined) return
  notes.push(
    `${name}: its form is new, so it does not read fields that were stored only by a rolled-back version. To reuse the form of the rolled-back version, add "since" with that version number next to "from"`
  )
}
