/** The programs of an installed package on a machine whose node is too old. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'

const ROOT = join(import.meta.dirname, '../..')
const NAME = `node-${process.platform}-${process.arch}`
const locked = JSON.parse(readFileSync(join(ROOT, 'scripts/runtime/package.json'), 'utf8')).optionalDependencies[NAME]

describe('the programs on a version of Node that is too old', () => {
  let directory: string
  const writeProgram = (path: string, text: string): void => {
    mkdirSync(dirname(join(directory, path)), { recursive: true })
    writeFileSync(join(directory, path), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  }
  const start = (name: string) =>
    spawnSync(join(directory, `node_modules/upstart-peer/node/bin/${name}.js`), ['status'], {
      encoding: 'utf8',
      env: { PATH: `${directory}/bin:/usr/bin:/bin` }
    })
  const installNode = (modules: string, version: string): void =>
    writeProgram(`${modules}/${NAME}/bin/node`, `[ "$1" = --version ] && echo v${version} || echo "installed: $2"`)

  beforeEach(function () {
    if (locked === undefined) return this.skip() // lacks: a locked node for this system
    directory = realpathSync(mkdtempSync(join(tmpdir(), 'upstart-old-node-')))
    cpSync(join(ROOT, 'node/bin'), join(directory, 'node_modules/upstart-peer/node/bin'), { recursive: true })
    writeFileSync(join(directory, 'node_modules/upstart-peer/package.json'), '{"type":"module"}')
    const pretend = `data:text/javascript,Object.defineProperty(process.versions,"node",{value:"24.10.0"})`
    writeProgram('bin/node', `exec '${process.execPath}' --import '${pretend}' "$@"`)
  })
  afterEach(() => directory && rmSync(directory, { recursive: true }))

  it('in a project, the error shows the command that adds the pinned Node, which is then used', () => {
    writeFileSync(join(directory, 'package.json'), '{}')
    installNode('node_modules', '22.20.0')
    const { status, stderr } = start('upstart')
    const command = `npm install --prefix ${directory} --save-optional --save-exact ${NAME}@${locked}`
    assert.deepEqual([status, stderr.trim().split('\n').at(-1)!.trim()], [1, command])
    installNode('node_modules', locked)
    assert.equal(start('upstart').stdout, 'installed: status\n')
  })

  it("a global installation gets its own Node, and the machine's Node is unchanged", () => {
    const command = `npm install --prefix ${directory}/node_modules/.upstart-node ${NAME}@${locked}`
    assert.equal(start('upstart-peer').stderr.trim().split('\n').at(-1)!.trim(), command)
    installNode('node_modules/.upstart-node/node_modules', locked)
    assert.equal(start('upstart-peer').stdout, 'installed: status\n')
  })
})
