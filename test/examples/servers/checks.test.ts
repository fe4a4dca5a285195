import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { server as etcd } from '../../../examples/etcd/recipe.ts'
import { redis } from '../../../examples/redis/recipe.ts'
import { removeDirectory } from '../../harness/removal.ts'

describe('the "check" hooks of the servers that a peer runs', () => {
  let cwd: string
  beforeEach(() => {
    cwd = mkdtempSync(join(tmpdir(), 'upstart-checks-'))
  })
  afterEach(() => removeDirectory(cwd))
  const run = (script: string, variables = {}): number | null =>
    spawnSync('/bin/sh', ['-c', script], { cwd, env: { ...process.env, ...variables } }).status

  it('Redis needs an append-only file that exists and that it would load', () => {
    const checkWith = (setting: string, program = 'true'): number | null => {
      writeFileSync(join(cwd, 'data/redis.conf'), `${setting}\n`)
      return run(redis(program).check)
    }
    mkdirSync(join(cwd, 'data'))
    assert.equal(checkWith('appendonly yes'), 1)
    mkdirSync(join(cwd, 'data/appendonlydir'))
    assert.equal(checkWith('appendonly no'), 1)
    assert.equal(checkWith('appendonly yes'), 0)
    assert.equal(checkWith('appendonly yes', 'false'), 1)
  })

  it('etcd must not force a new cluster', () => {
    symlinkSync('/bin/true', join(cwd, 'etcd'))
    const codes = ['', 'false', 'true'].map((value) => run(etcd.check as string, { ETCD_FORCE_NEW_CLUSTER: value }))
    assert.deepEqual(codes, [0, 0, 1])
  })
})
