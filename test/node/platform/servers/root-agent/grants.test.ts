/** SPEC X31: all readers of root's list of managed units accept the same files, and name the same mistakes. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseGrants } from '../../../../../node/platform/hosts/managed-units.ts'
import { GRANTS_FILE, listGrants, readGrant } from '../../../../../node/platform/servers/root-agent/grants.ts'
import { describeActiveUnit } from '../../../../../node/platform/servers/units/active-units.ts'

const UNIT = 'db.service'

describe("X31: root's list of managed units", () => {
  let root: string
  before(() => {
    root = mkdtempSync(join(tmpdir(), 'upstart-grants-'))
    mkdirSync(join(root, 'etc'))
  })
  after(() => rmSync(root, { recursive: true }))

  /** Writes the file, and returns the readers of the agent, of the commands on a host, and of `host add`. */
  function readersOf(text: string): (() => unknown)[] {
    writeFileSync(join(root, GRANTS_FILE), text, { mode: 0o644 })
    const system = { root, owner: process.getuid!() }
    return [
      () => readGrant(system, UNIT),
      () => listGrants(system).get(UNIT),
      () => parseGrants({ grants: text }, 'web-1')[UNIT]
    ]
  }
  const describeStopped = () =>
    describeActiveUnit({ root, query: () => ({ output: 'ActiveState=inactive\nControlGroup=\nTasksCurrent=0\n' }) })

  it('may have a byte order mark and notes', () => {
    const entry = { packages: ['db'], hookUser: 'db', comment: 'the orders' }
    for (const read of readersOf(`\uFEFF${JSON.stringify({ [UNIT]: entry })}\r\n`)) assert.deepEqual(read(), entry)
    assert.equal(describeStopped(), undefined)
  })

  for (const [text, position] of [
    ['{\n  "db.service": { "packages": ["db",] }\n}', 'line 2, column 37'],
    ['{\n  "db.service": { "packages": [] },\n}', 'line 3, column 1'],
    ['{ "db.service": { "packages": [] "hookUser": "db" } }', 'line 1, column 34'],
    ["{ 'db.service': {} }", 'line 1, column 3'],
    ['{ "db.service": {}', 'line 1, column 19'],
    ['{}\n{}', 'line 2, column 1'],
    ['', 'line 1, column 1']
  ] as const)
    it(`has a syntax error at ${position} of ${JSON.stringify(text)}`, () => {
      const expected = new RegExp(`syntax error at ${position}\\b`)
      for (const read of readersOf(text)) assert.throws(read, expected)
      assert.match(describeStopped()!, expected)
    })

  for (const [entry, mistake] of [
    [{ packages: [], hookuser: 'db' }, /unknown key "hookuser", which probably means "hookUser"/],
    [{ packages: [], hook_usr: 'db' }, /unknown key "hook_usr", which probably means "hookUser"/],
    [{ pakages: [] }, /unknown key "pakages", which probably means "packages"/],
    [{ packages: 'db' }, /no list "packages"/],
    [{ packages: ['db=1'] }, /"db=1", which is not the name of a package/],
    [{ packages: [], hookUser: '-x' }, /not the name of an account/]
  ] as const)
    it(`refuses the entry ${JSON.stringify(entry)}`, () => {
      for (const read of readersOf(JSON.stringify({ [UNIT]: entry }))) assert.throws(read, mistake)
    })

  it('lets the agent manage a unit although the entry of another unit has a mistake', () => {
    const [read] = readersOf(JSON.stringify({ [UNIT]: { packages: [] }, 'other.service': { pakages: [] } }))
    assert.deepEqual(read!(), { packages: [] })
  })
})
