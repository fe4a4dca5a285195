/** Tests how `secrets` reads a file that may have been written for dotenv (SPEC C68). */
import assert from 'node:assert/strict'
import { listDoubts, parseDotenv } from '../../../../../node/cli/applications/secrets/secrets-format.ts'
import { formatVariables, parseVariables } from '../../../../../node/library/program/host-variables.ts'

const ALIKE = [
  '\u{feff}export A = b c \r\n\r\n# D="\r\n; note\r\nE=\r\n',
  "A='x # \\n $B \"'\nB=pa$word=",
  "A='$(cat file)'\nB=k)9$(x",
  'A="first\nsecond #"\rB=it\'s'
]
const DIFFERENT: [written: string, dotenv: string][] = [
  ['abc # renewed in May', 'abc'],
  ['"abc" # renewed', 'abc'],
  [' # none yet', ''],
  ['k9\\Tq2', 'k9\\Tq2'],
  ['ends\\', 'ends\\'],
  ['"a\\nb"', 'a\nb'],
  ['"a\r\nb"', 'a\nb'],
  ['abc\u{a0}', 'abc']
]
const UNCERTAIN = [
  '"open',
  "'open",
  '"a"b',
  '"a\\"b"',
  '"a\\\\b"',
  '"a\\$b"',
  'a#b',
  `\${HOME}/x`,
  '"$FIRST"',
  '$FROM_THE_SHELL',
  '$(cat ../signing.key)',
  '"key-$(op read op://shop/key)"',
  '"`cat signing.key`"',
  '"a\\tb"',
  '`a`',
  '“a”'
]

const fileWith = (written: string): string => `FIRST=1\nKEY=${written}\nLAST="2"\n`
const placesIn = (text: string) =>
  listDoubts(text).map(({ name, first, isValidDotenv }) => [name, first, isValidDotenv])

describe('the format of a secrets file', () => {
  for (const text of ALIKE)
    it(`C68: both formats agree on ${JSON.stringify(text)}`, () => {
      assert.deepEqual([listDoubts(text), parseDotenv(text)], [[], Object.entries(parseVariables(text))])
    })

  for (const [written, KEY] of DIFFERENT)
    it(`C68: ${JSON.stringify(written)} is in doubt, and a host can get its dotenv value`, () => {
      assert.deepEqual(placesIn(fileWith(written)), [['KEY', 2, true]])
      const parsed = parseDotenv(fileWith(written))
      assert.ok(Array.isArray(parsed))
      assert.deepEqual(parseVariables(formatVariables(parsed)), { FIRST: '1', KEY, LAST: '2' })
    })

  for (const written of UNCERTAIN)
    it(`C68: ${JSON.stringify(written)} has no certain dotenv value`, () => {
      assert.deepEqual(placesIn(fileWith(written)), [['KEY', 2, false]])
      assert.partialDeepStrictEqual(parseDotenv(fileWith(written)), { name: 'KEY', first: 2 })
    })

  it('C68: a line that a host would ignore is in doubt, and has no name', () => {
    for (const line of ['KEY: value', 'the-rest-of-a-key==', 'set KEY=value'])
      assert.deepEqual(placesIn(`A=1\r\n${line}\r\n`), [[undefined, 2, false]])
  })

  it('C68: the doubt about an open quote covers the lines that it swallows', () => {
    assert.partialDeepStrictEqual(listDoubts('A="open\nB=1\nC=2\n'), [{ first: 1, last: 3 }])
  })
})
