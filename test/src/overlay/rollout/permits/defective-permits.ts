/** The permit protocol with a defect, which its tests must find. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { stripTypeScriptTypes } from 'node:module'
import type { Protocol } from './permit-model/model.ts'

const FILE = new URL('../../../../../src/overlay/rollout/permits/permits.ts', import.meta.url)
/** A module that is loaded from a string cannot resolve relative imports. */
const SOURCE = readFileSync(FILE, 'utf8').replace(/(?<=from ')\.[^']+/g, (path) => new URL(path, FILE).href)

/** The protocol with a defect: one text of its source replaced by another. */
export async function defective(text: string, by: string): Promise<Protocol> {
  assert.equal(SOURCE.split(text).length, 2, `the source has "${text}" not once`)
  const source = stripTypeScriptTypes(SOURCE.replace(text, by))
  return (await import(`data:text/javascript,${encodeURIComponent(source)}`)) as Protocol
}
