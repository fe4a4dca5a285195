/** Runs the manual's installation command in a clone that still has the package of an earlier release. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readPage } from './pages.ts'

describe('docs/tasks/installing.md', () => {
  it('gives npm only the newest package, because npm installs any one of several', () => {
    using clone = mkdtempDisposableSync(join(tmpdir(), 'upstart-docs-'))
    for (const release of ['0.9.0', '0.10.0']) writeFileSync(join(clone.path, `upstart-peer-${release}.tgz`), '')
    const [command] = /npm install --global .*/.exec(readPage('docs/tasks/installing.md'))!
    const words = execFileSync('sh', ['-c', `echo ${command}`], { cwd: clone.path, encoding: 'utf8' })
    assert.deepEqual(words.match(/\S+\.tgz/g), ['./upstart-peer-0.10.0.tgz'])
  })
})
