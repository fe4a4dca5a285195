import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { problemsFile, readProblems } from '../../../../node/peer/config/setting-problems.ts'
import { describeRestore, noteRestore } from '../../../../node/peer/store/data-directory.ts'

describe('a bookkeeping file that a crash has left empty', () => {
  let data: string
  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'upstart-empty-'))
  })
  afterEach(() => rmSync(data, { recursive: true }))

  it('the notice of a restore still says that the data is an older copy', () => {
    noteRestore(data, new Date().toISOString())
    for (const name of readdirSync(data)) truncateSync(join(data, name))
    assert.match(describeRestore(data)!, /older copy of its data/)
  })

  it('the list of problems is reported as unknown, and not as empty', () => {
    writeFileSync(problemsFile(data), '')
    assert.match(readProblems(data)[0]!.cause, /unknown/)
  })
})
