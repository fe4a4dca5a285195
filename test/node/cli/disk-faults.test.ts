import assert from 'node:assert/strict'
import { unwritable } from '../../../node/base/os/system-errors.ts'
import { exitCodeOf, failureOf } from '../../../node/cli/command-output.ts'
import { startupErrorOf } from '../../../node/cli/upstart-peer/process.ts'
import { attempt } from '../../../src/errors.ts'

describe('a file that cannot be written', () => {
  for (const [code, name, exitCode] of [
    ['ENOSPC', 'NoSpace', 1],
    ['EIO', 'DiskFailure', 1],
    ['EROFS', 'DiskFailure', 1],
    ['ENOENT', 'Usage', 2]
  ] as const)
    it(`${code} is ${name}, with exit code ${exitCode}`, () => {
      const refusal = attempt(() => unwritable('/backups/one')(Object.assign(new Error(code), { code })))
      assert.deepEqual([failureOf(refusal).name, exitCodeOf(refusal)], [name, exitCode])
      assert.equal(startupErrorOf(refusal, 'configuration').code, exitCode)
    })
})
