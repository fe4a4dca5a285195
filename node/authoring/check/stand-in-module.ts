/** Imports the built module that `standIn` in `upgrade.ts` names (SPEC V22). */
import { pathToFileURL } from 'node:url'
import { Refusal } from '../../../src/errors.ts'
import type { CreateFunctions } from '../../../src/spec/stages/stand-in.ts'

/** @throws Refusal Malformed */
export async function importStandIn(path: string | undefined): Promise<CreateFunctions | undefined> {
  if (path === undefined) return undefined
  const { default: create } = await import(pathToFileURL(path).href)
  if (typeof create === 'function') return create
  throw new Refusal('Malformed', 'standIn: the default export of its module is not a function', {
    fix: 'each peer needs functions with a state of their own, so write "export default () => ({ name: mutator(…) })"'
  })
}
