/**
 * Derives simulation objects and transform functions from the forms of classes (SPEC U13): which of them a class upgrade gets, why
 * others are missing, and the modules that `pack` adds for them.
 */
import { posix } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import type { ClassDefinition } from '../../../src/upgrade/define.ts'
import type { Interface } from '../../../src/upgrade/manifest.ts'
import { listNeeds, missingPermissions } from '../../../src/upgrade/permissions.ts'
import { hasFormMethods } from '../../../src/versions/form-methods.ts'
import { acceptsRequests, carriersOf } from '../../library/forms/requests.ts'
import { type BundledFiles, type ClassInForce, ownText, usesFiles } from './former-code.ts'
import type { Statics } from './module-exports.ts'

/** A class upgrade with the class that it replaces. */
export interface Succession {
  definition: ClassDefinition
  /** Declared by the module of the new object. */
  object: { interface: Interface; statics: Statics }
  /** Of SOs that are written by hand. */
  future: Statics | null
  before: ClassInForce
  former: { files: BundledFiles; form: Statics['form'] }
  /** Versions that were rolled back, and that this one brings again. @default none */
  again?: readonly number[]
}

export interface Derived {
  definition: ClassDefinition
  /** Module → text. */
  texts: Record<string, string>
  /** Built files that these import. */
  files: Map<string, Uint8Array>
  notes: string[]
  /** A note if no value of the form is known, which counts unless the class was checked. */
  untried: string[]
}

/** Whether the class has a form of its own, and does not only keep that of the version before. */
export const hasNewForm = (own: Statics['form'], former: Statics['form']): boolean =>
  own !== undefined && own.number > (former?.number ?? 1)

/** Copies the module of an object and its files to a directory of their own. @returns how other modules of the bundle import it */
export function copyModule(name: string, module: string, files: BundledFiles, into: Map<string, Uint8Array>): string {
  for (const [path, contents] of files) into.set(posix.join(name, path), contents)
  return `./${posix.join(name, module)}`
}

/** What follows from the form of a class. Parts that the author has written stay. */
export function derive(succession: Succession): Derived {
  const { definition, before, former, again = [] } = succession
  const { to, object, future, past, transform } = definition
  const notes: string[] = []
  const texts: Record<string, string> = {}
  const files = new Map<string, Uint8Array>()
  const lacking = whyNot(succession)
  const next = { ...definition }
  const own = classText(object, again)
  if (succession.future?.writesState === true && transform === null)
    notes.push(
      `${to}: ${future} seems to store something, which the migration derived from the form does not read, so the upgrade stops on peers where it has; write "transform" by hand, too (it can begin with transformOf(${to}))`
    )
  if (past === null || past === 'form') {
    if (lacking.past === undefined) {
      next.past = `./${to}.past.js`
      if (usesFiles(ownText(codeOf(before, former.files))))
        notes.push(
          `${to}: the class of version ${before.entry.content.version} seems to use context.directory, which it does not have when it serves its callers after the upgrade: their calls of such methods fail; write "past" by hand, with a class that extends pastOf(${to})`
        )
      const code = copyModule(`${to}.former`, before.upgrade.object, former.files, files)
      texts[next.past] =
        `${own}import Former from '${code}'\nimport { pastOf } from 'upstart-peer/forms'\nexport default pastOf(Class, Former)\n`
    } else {
      next.past = null
      notes.push(`${to}: no past simulation object follows from the form: ${lacking.past}`)
    }
  }
  if (future === null && lacking.future !== undefined)
    notes.push(`${to}: no future simulation object follows from the form: ${lacking.future}`)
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

/** Imports the author's class. What is derived from it, also in modules of the author, finds on it which versions it brings again. */
const classText = (object: string, again: readonly number[]): string =>
  `import Class from '${object}'\n${again.length === 0 ? '' : `import { sameRelease } from 'upstart-peer/forms/linked'\nsameRelease(Class, [${again.join(', ')}])\n`}`

const codeOf = ({ upgrade }: ClassInForce, files: BundledFiles): string =>
  Buffer.from(files.get(upgrade.object)!).toString()

/** Whether an SO that is written by hand extends one that follows from a form. */
const isDerived = (future: Statics | null): boolean => future !== null && hasFormMethods(Object(future.methods))

/** It is told how to reach an object whose interface does not list the methods for that. */
function futureText({ definition: { future }, before: { upgrade, entry } }: Succession): string {
  const base = { version: entry.content.version, ...carriersOf(upgrade.interface.methods) }
  const Future =
    future === null
      ? `import { futureOf } from 'upstart-peer/forms'\nconst Future = futureOf(Class)\n`
      : `import Future from '${future}'\n`
  return `${Future}import { restingOn } from 'upstart-peer/forms/linked'\nexport default restingOn(Future, ${JSON.stringify(base)})\n`
}

/** Why a simulation object cannot be derived, with the way out. */
function whyNot({ definition, object, before, former }: Succession): { past?: string; future?: string } {
  const { needs, past, transform } = definition
  const { upgrade, entry } = before
  const { version } = entry.content
  checkThrough(definition, object, upgrade.interface)
  const intercepting = upgrade.past !== null && upgrade.past !== 'subtype' ? upgrade.past.intercepts : []
  if (intercepting.length > 0) {
    const why = `that of the version before ${version} intercepts ${intercepting.join(', ')}, and would miss calls; write it by hand, with a method "effects"`
    return { past: why, future: why }
  }
  const why: { past?: string; future?: string } = {}
  const [more, less] = [
    missingPermissions(upgrade.needs ?? {}, listNeeds(needs ?? {})),
    missingPermissions(needs ?? {}, listNeeds(upgrade.needs))
  ]
  if (more.length > 0 && past !== 'form')
    why.past = `the class of version ${version} needs ${more.join(', ')}, which this version does not; add it to "needs", or write past: 'form' if its methods work without`
  if (!acceptsRequests(upgrade.interface.methods, codeOf(before, former.files)))
    why.future = `version ${version} was packed by an earlier release, so callers of the new version wait until a peer has upgraded; to serve them before, first release a version that only packs the class again ("upstart init --repack")`
  else if (less.length > 0)
    why.future = `this version needs ${less.join(', ')}, which peers at version ${version} do not give it; callers of the new version wait until a peer has upgraded`
  else if (transform !== null)
    why.future = `${transform} is written by hand, and does not see what it would store; write "future" by hand, too, or leave out "transform"`
  return why
}

/** @throws Refusal for methods that do not exist, or differ in kind */
function checkThrough(
  { to }: ClassDefinition,
  { interface: next, statics }: Succession['object'],
  old: Interface
): void {
  for (const [method, other] of Object.entries(statics.form?.through ?? {})) {
    const [from, through] = [old.methods[method], next.methods[other]]
    if (from === undefined || through === undefined)
      throw new Refusal(
        'Malformed',
        `${to}: "through" names ${from === undefined ? `${method}, which the version before does not have` : `${other}, which the class does not have`}`,
        { fix: 'correct the name' }
      )
    if (from.kind !== through.kind)
      throw new Refusal('Malformed', `${to}: "through" sends ${method} to ${other}, which is no ${from.kind}`, {
        fix: 'name one'
      })
  }
}

/** @throws Refusal CheckFailed if the form breaks a law */
function lawNotes({ definition: { to }, object, before }: Succession): string[] {
  const { broken, changed } = object.statics.form!.laws
  if (broken.length > 0)
    throw new Refusal('CheckFailed', `${to}: its form is wrong: ${broken.join('; ')} (docs/classes.md, "Forms")`)
  const { version } = before.entry.content
  return changed.map(
    (text) => `${to}: a value comes back changed, ${text}; callers of version ${version} still get what they wrote`
  )
}

function untriedNotes({ definition: { to }, object }: Succession): string[] {
  const { untried } = object.statics.form!.laws
  const names = untried.map((name) => `'${name}'`).join(', ')
  return untried.length === 0
    ? []
    : [`${to}: not checked, since no values are known: the form of ${names}; add "examples" to it, or a specification`]
}

// The author's module may lack its default export, which is reported like that of other modules.

/** Adds to the module of a class the mark that it was built from sources, so that its values are checked (SPEC H16). */
export const withExactValues = (module: string, text: string): string =>
  `import * as own from '${module}'\nimport { exact } from 'upstart-peer/forms/linked'\nexact(own.default)\n${text}`

/** For a class without a new form, whose state may have side rows all the same. */
export const linkedTransformText = (transform: string): string =>
  `import * as module from '${transform}'\nimport { linkedTransform } from 'upstart-peer/forms/linked'\nexport default linkedTransform(module.default)\n`

/** The module of a simulation object that is written by hand. */
export const linkedSimulationText = (simulation: string): string =>
  `import * as module from '${simulation}'\nimport { withContext } from 'upstart-peer/forms/linked'\nexport default withContext(module.default)\n`

/** The module of an object with the methods that derived simulation objects use. */
export const linkedObjectText = (object: string): string =>
  `import * as module from '${object}'\nimport { linkedClass } from 'upstart-peer/forms/linked'\nexport default linkedClass(module.default)\n`
