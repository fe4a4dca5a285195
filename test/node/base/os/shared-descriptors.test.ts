import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'

const MODULE = new URL('../../../../node/base/os/shared-descriptors.ts', import.meta.url)
const SCRIPT = `
import { once } from 'node:events'
import { fstatSync } from 'node:fs'
import { openStandardInput } from '${MODULE.href}'
const input = openStandardInput()
const [first] = await once(input, 'data')
await once(input.destroy(), 'close')
console.log(JSON.stringify([String(first).slice(0, 6), fstatSync(0).isFile()]))`

describe('the standard input', () => {
  it('stays open when a command stops reading a file', () => {
    const file = openSync(import.meta.filename, 'r')
    try {
      const output = execFileSync(process.execPath, ['--input-type=module', '-e', SCRIPT], { stdio: [file] })
      assert.deepEqual(JSON.parse(String(output)), ['import', true])
    } finally {
      closeSync(file)
    }
  })
})
