/**
 * Derives simulation objects and transform functions from the form of a class. It decides which of them can be
 * derived, explains why the others cannot, and generates the modules that `pack` adds.
 *
 * Derived and hand-written parts do not always mix. A hand-written transform function cannot read the side rows in which derived
 * simulation objects keep the data of other versions. The derived simulation objects of older versions read the stored entries
 * directly, so they break if the format of those entries changes without a conversion for them.
 */

import { posix } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import { formatCommand, upstart } from '../../../../src/remedy.ts'
import type { ClassDefinition } from '../../../../src/upgrade/define.ts'
import type { Interface } from '../../../../src/upgrade/manifest.ts'
import { encodeModule } from '../../../../src/upgrade/module-names.ts'
import { listNeeds, missingPermissions } from '../../../../src/upgrade/permissions.ts'
import { hasFormMethods } from '../../../../src/versions/form-methods.ts'
import { acceptsRequests, carriersOf } from '../../../library/forms/requests.ts'
import type { SameAs } from '../checks/earlier-versions.ts'
import { type BundledFiles, type ClassInForce, ownText, usesFiles } from '../rollback/former-code.ts'
import type { Statics } from './module-exports.ts'

/** A class upgrade together with the class that it replaces. */
export interface Succession {
  definition: ClassDefinition
  /** What the module of the new object declares. */
  object: { interface: Interface; statics: Statics }
  /** The static fields of the hand-written future simulation object, or null if there is none. */
  future: Statics | null
  before: ClassInForce
  former: { files: BundledFiles; form: Statics['form'] }
  /** The rolled-back versions that this version reintroduces. @default none */
  again?: readonly number[]
  /** The versions at which the derived past simulation object calls other classes. @default those that its class declares */
  calls?: Interface['calls'] | undefined
  /** The methods that the derived past simulation object passes to the new class. @default none */
  forwarded?: readonly string[] | undefined
}

export interface Derived {
  definition: ClassDefinition
  /** The source of each generated module, by name. */
  texts: Record<string, string>
  /** The already built files that the generated modules import. */
  files: Map<string, Uint8Array>
  notes: string[]
  /**
   * A note for the author if the form has no example values to test. The note is suppressed if the class passed a check against
   * its specification.
   */
  untried: string[]
}

/** Returns whether the class declares a new form, rather than inheriting the form of the previous version. */
export const hasNewForm = (own: Statics['form'], former: Statics['form']): boolean =>
  own !== undefined && own.number > (former?.number ?? 1)

/**
 * Copies the module of an object and its files into their own directory in the bundle. Returns the path by which other modules
 * import it.
 */
export function copyModule(name: string, module: string, files: BundledFiles, into: Map<string, Uint8Array>): string {
  for (const [path, contents] of files) into.set(posix.join(name, path), contents)
  return `./${posix.join(name, module)}`
}

/** Generates the modules that can be derived from the form of a class. Hand-written modules take precedence. */
export function derive(succession: Succession): Derived {
  const { definition, before, former, again = [], calls, forwarded } = succession
  const { to, object, future, past, transform } = definition
  const notes: string[] = []
  const texts: Record<string, string> = {}
  const files = new Map<string, Uint8Array>()
  const lacking = whyNot(succession)
  const next = { ...definition }
  const own = classText(object, again)
  if (succession.future?.writesState === true && transform === null)
    notes.push(
      `${to}: ${future} seems to store its own data. The migration that is derived from the form does not read such data, so the upgrade will stop on peers that have stored some. Write "transform" by hand too; you can start from transformOf(${to})`
    )
  if (past === null || past === 'form') {
    if (lacking.past === undefined) {
      next.past = forwarded === undefined ? `./${to}.past.js` : encodeModule(to, { role: 'forwardingPast' })
      if (forwarded === undefined && usesFiles(ownText(codeOf(before, former.files))))
        notes.push(
          `${to}: the class of version ${before.entry.content.version} seems to use context.directory. The directory is not available when that class serves old callers after the upgrade, so their calls will fail. Write "past" by hand, with a class that extends pastOf(${to})`
        )
      const code = copyModule(`${to}.former`, before.upgrade.object, former.files, files)
      texts[next.past] = `${own}import Former from '${code}'\n${pastText(forwarded, calls)}`
    } else {
      next.past = null
      notes.push(`${to}: cannot derive a past adapter from the form: ${lacking.past}`)
    }
  }
  if (future === null && lacking.future !== undefined)
    notes.push(`${to}: cannot derive a future adapter from the form: ${lacking.future}`)
  else if (
    future === null ||
    (isDerived(succession.future) && (again.length > 0 || !hasFormMethods(before.upgrade.interface.methods)))
  ) {
    next.future = `./${to}.future.js`
    texts[next.future] = own + futureText(succession)
  }
  next.transform = `./${to}.conversion.js`
  texts[next.transform] =
    transform === null
      ? `${own}import { stepTo, transformBy } from 'upstart-peer/forms/linked'\nexport default transformBy([stepTo(Class)])\n`
      : `${own}import transform from '${transform}'\nimport { linkedTransform } from 'upstart-peer/forms/linked'\nexport default linkedTransform(transform, Class)\n`
  return {
    definition: next,
    texts,
    files,
    notes: [...notes, ...lawNotes(succession)],
    untried: untriedNotes(succession)
  }
}

/**
 * Returns source code that imports the author's class and marks it with the versions that it reintroduces. The mark is visible
 * to everything that is derived from the class, even in the author's own modules.
 */
const classText = (object: string, again: readonly number[]): string =>
  `import Class from '${object}'\n${again.length === 0 ? '' : `import { sameRelease } from 'upstart-peer/forms/linked'\nsameRelease(Class, [${again.join(', ')}])\n`}`

function pastText(forwarded: Succession['forwarded'], calls: Succession['calls']): string {
  const imports = "import { pastOf } from 'upstart-peer/forms'\n"
  const derived = 'pastOf(Class, Former)'
  const past = calls === undefined ? derived : `Object.assign(${derived}, ${JSON.stringify({ calls })})`
  if (forwarded === undefined) return `${imports}export default ${past}\n`
  return `${imports}import { forwarding } from 'upstart-peer/forms/linked'\nexport default forwarding(${past}, ${JSON.stringify(forwarded)})\n`
}

const codeOf = ({ upgrade }: ClassInForce, files: BundledFiles): string =>
  Buffer.from(files.get(upgrade.object)!).toString()

/** Returns whether a hand-written simulation object extends a derived one. */
const isDerived = (future: Statics | null): boolean => future !== null && hasFormMethods(Object(future.methods))

/**
 * Returns the source of the future simulation object. `restingOn` tells the simulation object how to access the state of an old
 * object whose interface does not list the state-access methods.
 */
function futureText({ definition: { future }, before: { upgrade, entry } }: Succession): string {
  const base = { version: entry.content.version, ...carriersOf(upgrade.interface.methods) }
  const Future =
    future === null
      ? `import { futureOf } from 'upstart-peer/forms'\nconst Future = futureOf(Class)\n`
      : `import Future from '${future}'\n`
  return `${Future}import { restingOn } from 'upstart-peer/forms/linked'\nexport default restingOn(Future, ${JSON.stringify(base)})\n`
}

/** Explains why the past or the future simulation object cannot be derived, and what the author can do about it. */
function whyNot({ definition, object, before, former }: Succession): { past?: string; future?: string } {
  const { needs, past, transform } = definition
  const { upgrade, entry } = before
  const { version } = entry.content
  checkThrough(definition, object, upgrade.interface)
  const intercepting = upgrade.past !== null && upgrade.past !== 'subtype' ? upgrade.past.intercepts : []
  if (intercepting.length > 0) {
    const why = `the past adapter that version ${version} introduced intercepts ${intercepting.join(', ')}, and would not see calls made through a derived adapter; write the new adapter by hand, and give it an "effects" method`
    return { past: why, future: why }
  }
  const why: { past?: string; future?: string } = {}
  const more = missingPermissions(upgrade.needs ?? {}, listNeeds(needs ?? {}))
  const less = missingPermissions(needs ?? {}, listNeeds(upgrade.needs))
  if (more.length > 0 && past !== 'form')
    why.past = `the class of version ${version} needs ${more.join(', ')}, but this version does not; add the same permissions to "needs", or write past: 'form' if the old methods work without them`
  if (!acceptsRequests(upgrade.interface.methods, codeOf(before, former.files)))
    why.future = `version ${version} was packed by an earlier release, so callers of the new version wait until a peer has upgraded. To serve them sooner, first ship a version that only repacks the class ("${formatCommand(upstart`init --running --repack --service ${upgrade.to}`)}")`
  else if (less.length > 0)
    why.future = `this version needs ${less.join(', ')}, which peers at version ${version} do not grant, so callers of the new version wait until a peer has upgraded`
  else if (transform !== null)
    why.future = `the hand-written migration ${transform} would not see the data that a derived adapter stores; write "future" by hand too, or omit "transform"`
  return why
}

/**
 * Validates the form's `through` field.
 * @throws Refusal if a method does not exist, or if an observer is mapped to a mutator or vice versa
 */
function checkThrough(
  { to }: ClassDefinition,
  { interface: next, statics }: Succession['object'],
  old: Interface
): void {
  for (const [method, other] of Object.entries(statics.form?.through ?? {})) {
    const from = old.methods[method]
    const through = next.methods[other]
    if (from === undefined || through === undefined)
      throw new Refusal(
        'Malformed',
        `${to}: "through" lists ${from === undefined ? `${method}, which the previous version does not have` : `${other}, which the class does not have`}`,
        { fix: 'correct the name' }
      )
    if (from.kind !== through.kind)
      throw new Refusal('Malformed', `${to}: "through" maps ${method} to ${other}, but only one of them is a mutator`, {
        fix: `map ${method} to another ${from.kind}`
      })
  }
}

/**
 * Returns a note for each example value that changes in a round trip.
 * @throws Refusal CheckFailed if the form breaks one of the laws of forms
 */
function lawNotes({ definition: { to }, object, before }: Succession): string[] {
  const { broken, changed } = object.statics.form!.laws
  if (broken.length > 0)
    throw new Refusal('CheckFailed', `${to}: its form is invalid: ${broken.join('; ')} (docs/tasks/migrations.md)`)
  const { version } = before.entry.content
  return changed.map(
    (text) =>
      `${to}: a value changes when it is converted and then converted back, ${text}. Callers of version ${version} still read back the values that they wrote`
  )
}

function untriedNotes({ definition: { to }, object }: Succession): string[] {
  const { untried } = object.statics.form!.laws
  const names = untried.map((name) => `'${name}'`).join(', ')
  return untried.length === 0
    ? []
    : [
        `${to}: not checked on example values, because the form has none for ${names}. Its laws can be tested only on values that generated calls happen to store; add "examples" to the form, or add a specification`
      ]
}

// The wrappers below use `import *`, so that a missing default export is reported in the usual way and not as a build error.

/** Marks a class as built from sources, which turns on the validation of its values (SPEC H16). */
export const withExactValues = (module: string, text: string): string =>
  `import * as own from '${module}'\nimport { exact } from 'upstart-peer/forms/linked'\nexact(own.default)\n${text}`

/** Wraps the transform function of a class that has no new form. The class's state may still contain side rows from earlier forms. */
export const linkedTransformText = (transform: string): string =>
  `import * as module from '${transform}'\nimport { linkedTransform } from 'upstart-peer/forms/linked'\nexport default linkedTransform(module.default)\n`

/** Wraps a hand-written simulation object. */
export const linkedSimulationText = (simulation: string): string =>
  `import * as module from '${simulation}'\nimport { withContext } from 'upstart-peer/forms/linked'\nexport default withContext(module.default)\n`

/**
 * Wraps an object, adding the methods that derived simulation objects call.
 * @param like the earlier versions whose callers share their state with the callers of this class
 */
export const linkedObjectText = (object: string, like: readonly number[] = []): string =>
  `import * as module from '${object}'\nimport { linkedClass } from 'upstart-peer/forms/linked'\nexport default linkedClass(${['module.default', ...like].join(', ')})\n`

/**
 * Wraps an object with `past: 'subtype'` whose predecessor restores or corrects earlier versions. There is no adapter that could
 * name these versions, so the object does, unless it has a new form that changes the entries.
 */
export const linkedSubtypeText = (object: string, again: readonly number[], { versions, formNumber }: SameAs): string =>
  `import * as module from '${object}'
import { keepsEntries, linkedClass } from 'upstart-peer/forms/linked'
const inherited = keepsEntries(module.default, ${formNumber}) ? [${versions.join(', ')}] : []
export default linkedClass(module.default, ...[${again.join(', ')}], ...inherited)
`
