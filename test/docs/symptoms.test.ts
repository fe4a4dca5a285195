/** What the manual quotes as a symptom is a text that the product writes. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'

const ROOT = resolve(import.meta.dirname, '../..')
const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8')

/** The quotations in the first column of tables that are headed `symptom`, and those after "log … has". */
function quotedOn(page: string): string[] {
  const tables = read(page).match(/^\| symptom \|.*\n(?:\|.*\n)+/gm) ?? []
  const cells = tables.flatMap((table) => table.split('\n').map((row) => row.split(' | ')[0]!))
  const logged = read(page).match(/\blog [^.`]*has `[^`]+`/g) ?? []
  return [...cells, ...logged].flatMap((text) => [...text.matchAll(/`([^`]+)`/g)].map(([, quoted]) => quoted!))
}

/** Whether one line has all of it. `…` stands for a value that the code puts in, or for the rest of a text. */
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
    const quoted = globSync('docs/*.md', { cwd: ROOT }).flatMap(quotedOn)
    assert(quoted.length > 30, `only ${quoted.length} were found`)
    assert.deepEqual(
      quoted.filter((one) => !isWritten(one, code)),
      []
    )
  })

  it('another word, an example for a value, or a comment does not count', () => {
    const sample = withoutComments('// is lost\nsay(`roster ${number} is disputed: ${why}`)')
    assert(isWritten('roster … is disputed: …', sample))
    for (const wrong of ['roster … was disputed', 'roster 1 is disputed', 'is lost']) assert(!isWritten(wrong, sample))
  })
})
