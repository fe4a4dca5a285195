/** Checks that every symptom that the manual quotes is a message that the product prints. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'

const ROOT = resolve(import.meta.dirname, '../..')
const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8')

/** Returns the quotations in the first column of tables with the header `symptom`, and the quotations after "log … has". */
function quotedOn(page: string): string[] {
  const tables = read(page).match(/^\| symptom \|.*\n(?:\|.*\n)+/gm) ?? []
  const cells = tables.flatMap((table) => table.split('\n').map((row) => row.split(' | ')[0]!))
  const logged = read(page).match(/\blog [^.`]*has `[^`]+`/g) ?? []
  return [...cells, ...logged].flatMap((text) => [...text.matchAll(/`([^`]+)`/g)].map(([, quoted]) => quoted!))
}

/** Returns whether one line of code contains the whole quotation. `…` stands for an inserted value, or for the rest of a message. */
function isWritten(quoted: string, code: string): boolean {
  const parts = quoted.replace(/^… | …$/g, '').split('…')
  return new RegExp(
    parts.map((part) => part.replaceAll(/[.*+?^${}()|[\]\\]/g, '\\$&')).join(String.raw`\$\{.*\}`)
  ).test(code)
}

describe('symptoms in the manual', () => {
  const withoutComments = (text: string): string => text.replaceAll(/^\s*(?:\/\/|\/\*|\*).*$/gm, '')
  let code: string
  before(() => {
    code = withoutComments(globSync(['src/**/*.ts', 'node/**/*.ts'], { cwd: ROOT }).map(read).join('\n'))
  })

  it('each quoted text is in the code', () => {
    const quoted = globSync('docs/{guides,tasks,reference}/*.md', { cwd: ROOT }).flatMap(quotedOn)
    assert(quoted.length > 15, `only ${quoted.length} were found`)
    assert.deepEqual(
      quoted.filter((one) => !isWritten(one, code)),
      []
    )
  })

  it('a different word, an example value or a comment does not count as a match', () => {
    const sample = withoutComments('// is lost\nsay(`roster ${number} is disputed: ${why}`)')
    assert(isWritten('roster … is disputed: …', sample))
    for (const wrong of ['roster … was disputed', 'roster 1 is disputed', 'is lost']) assert(!isWritten(wrong, sample))
  })
})
