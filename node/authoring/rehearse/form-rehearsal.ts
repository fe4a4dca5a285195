/** The module that tries the form of a new class on a real state. It runs where transform functions do, confined. */
import { writeFile } from 'node:fs/promises'
import { basename, dirname, join, relative } from 'node:path'
import { REHEARSED, type RehearsedForm } from '../../library/forms/rehearsal.ts'
import { OBJECT } from '../../runtime/transform-stores.ts'
import { ObjectState } from '../../sqlite/object-state.ts'
import { buildFiles } from '../pack/build.ts'

const NAME = 'rehearsal-of-a-form.js'

/** @param directory of the state that the module has made @returns null if the class has no form of its own */
export function resultIn(directory: string): RehearsedForm | null {
  const state = new ObjectState(directory)
  try {
    return (state.space(OBJECT).get(REHEARSED) as unknown as RehearsedForm | undefined) ?? null
  } finally {
    state.close()
  }
}

/**
 * Why a rehearsal fails although all its steps have succeeded. An operator who expects a finding accepts the prefix of its rule.
 *
 * @returns undefined if nothing was found
 */
export function findingIn(
  { rules, entries, unmatched }: RehearsedForm,
  accepted: readonly string[]
): string | undefined {
  const open = rules.filter(({ prefix }) => !accepted.includes(prefix))
  const lossy = open.find(({ changed }) => changed > 0)
  if (lossy !== undefined)
    return `the rule '${lossy.prefix}' does not bring back ${lossy.changed} of ${lossy.entries} values, such as ${lossy.example}; correct "from" or "to", or add --accept '${lossy.prefix}' if the new version is meant to lose that detail`
  if (entries > 0 || unmatched === 0 || open.length === 0) return undefined
  const flags = open.map(({ prefix }) => `--accept '${prefix}'`).join(' ')
  return `no rule of the form matches any of the ${unmatched} entries; correct its prefixes, or add ${flags} if this state has no such entries`
}

/**
 * Writes it beside the module of the new class.
 *
 * @param newer the module of the new object @param older that of the old one, in another unpacked bundle
 * @returns its path
 */
export async function rehearsalModule(newer: string, older: string): Promise<string> {
  const directory = dirname(newer)
  const [next, former] = [`./${basename(newer)}`, relative(directory, older)]
  const text = `import Newer from '${next}'
import Older from '${former}'
import { rehearsalOf } from 'upstart-peer/forms/linked'
export default rehearsalOf(Newer, Older)
`
  const generated = { texts: { [`./${NAME}`]: text }, beside: new Set([next, former]) }
  const { modules } = await buildFiles(directory, [`./${NAME}`], 'copied', {}, generated)
  const path = join(directory, NAME)
  await writeFile(path, modules.get(NAME)!)
  return path
}
