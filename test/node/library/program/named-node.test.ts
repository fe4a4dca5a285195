import assert from 'node:assert/strict'
import { chmodSync, mkdtempDisposableSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { findProgram } from '../../../../node/base/os/processes.ts'
import { preferNode } from '../../../../node/library/program/named-node.ts'
import { Repository } from '../../../harness/repository.ts'

describe('the PATH of a named Node.js', () => {
  it('Y37: finds that Node.js, and still finds the Python of a virtual environment', () => {
    using top = mkdtempDisposableSync(join(tmpdir(), 'upstart-path-'))
    const host = new Repository(top.path)
    for (const file of ['venv/python3', 'local/node', 'system/node', 'system/python3', 'own/node'])
      chmodSync(host.write({ [file]: '' }).path(file), 0o755)
    const given = ['venv', 'local', 'system'].map((name) => host.path(name)).join(':')
    for (const node of [host.path('system/node'), host.path('own/node')]) {
      const path = preferNode(node, given, top.path)
      assert.deepEqual([findProgram('node', path), findProgram('python3', path)], [node, host.path('venv/python3')])
    }
  })
})
