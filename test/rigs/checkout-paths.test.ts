import assert from 'node:assert/strict'
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { FORMER_FOLDERS, findInCheckout } from './checkout-paths.ts'

describe('the files of another checkout', () => {
  it('a file is found in the current folders and in those of 0.10.0, and a missing file is named', () => {
    for (const folder of Object.keys(FORMER_FOLDERS)) assert.ok(existsSync(folder), folder)
    const checkout = mkdtempSync(join(tmpdir(), 'upstart-checkout-'))
    const path = 'node/base/startup/package.ts'
    try {
      assert.throws(() => findInCheckout(checkout, path), /has no node\/base\/startup\/package\.ts/)
      for (const file of ['node/startup/package.ts', path].map((one) => join(checkout, one))) {
        mkdirSync(dirname(file), { recursive: true })
        writeFileSync(file, '')
        assert.equal(findInCheckout(checkout, path), file)
      }
    } finally {
      rmSync(checkout, { recursive: true })
    }
  })
})
