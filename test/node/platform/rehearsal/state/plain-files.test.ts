import assert from 'node:assert/strict'
import { mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describeLostContents } from '../../../../../node/platform/rehearsal/state/plain-files.ts'

function compare(before: string, after: string): string | undefined {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'upstart-plain-files-'))
  const was = join(directory.path, 'was.csv')
  const now = join(directory.path, 'now.csv')
  writeFileSync(was, before)
  writeFileSync(now, after)
  return describeLostContents(was, now)
}

describe('a table with an unclosed quotation mark', () => {
  const table = 'id,name\n1,"ann\n2,bob\n'

  it('does not hide the loss of the records after the mark', () => {
    assert.equal(compare(table, 'id,name\n'), 'was overwritten, and cannot be read as a table')
  })

  it('loses nothing by growing', () => {
    assert.equal(compare(table, `${table}3,eve\n`), undefined)
  })
})
