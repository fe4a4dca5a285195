import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pack } from 'tar-stream'
import { type TrialControl, tryHooks } from '../../../../node/platform/servers/daemon/hook-trial.ts'
import { findHostChange } from '../../../../node/platform/servers/daemon/host-changes.ts'
import {
  type ComparedVersion,
  compareVersions,
  type TriedHook
} from '../../../../node/platform/servers/daemon/version-change.ts'
import { serverProgramSchema } from '../../../../src/upgrade/server-recipe.ts'
import { unitProgramSchema } from '../../../../src/upgrade/unit-recipe.ts'

interface Given {
  recipe?: object
  files?: Record<string, string>
  more?: Partial<ComparedVersion>
}

const when = { kind: 'immediately' } as const
const FILES = { 'start.sh': '#!/bin/sh\nexec ./db', db: 'ELF', 'ready.sh': '#!/bin/sh\ntrue' }
const NEW_SCRIPT = { files: { 'ready.sh': '#!/bin/sh\nfalse' } }
const UNIT = { recipe: { unit: 'db.service', command: undefined } }

describe('what a version changes about a server', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-change-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  async function build(...layers: Given[]): Promise<ComparedVersion> {
    const merge = (key: keyof Given) => Object.assign({}, ...layers.map((one) => one[key]))
    const tar = pack()
    const archive = join(directory, `${layers.length}.tar`)
    for (const [name, text] of Object.entries<string>({ ...FILES, ...merge('files') })) tar.entry({ name }, text)
    tar.finalize()
    await writeFile(archive, tar as AsyncIterable<Buffer>)
    const fields = { directory: './service', command: ['./start.sh'], ready: ['./ready.sh'], ...merge('recipe') }
    const recipe = ('unit' in fields ? unitProgramSchema : serverProgramSchema).parse(fields)
    return { recipe, archive, upgrade: { schedule: { when, constraints: [] } }, replaces: undefined, ...merge('more') }
  }

  const CASES: [what: string, both: Given, change: Given, restarts: boolean, tried: TriedHook[]][] = [
    ['nothing', {}, {}, false, []],
    ['a new leader hook', {}, { recipe: { leader: 'false', stop: { within: '9s' } } }, false, ['leader']],
    ["a hook's script", {}, NEW_SCRIPT, false, ['ready']],
    ['a script that the start script runs too', { files: { 'start.sh': './ready.sh' } }, NEW_SCRIPT, true, ['ready']],
    ['a script that a variable names', { recipe: { variables: { A: 'ready.sh' } } }, NEW_SCRIPT, true, ['ready']],
    ['a script in a shell line', { recipe: { ready: 'sh -e ready.sh || false' } }, NEW_SCRIPT, false, ['ready']],
    [
      'a variable that comes with a package',
      UNIT,
      { recipe: { packages: { db: '2' }, variables: { A: '' } } },
      false,
      []
    ],
    ['a script next to packages', { more: { hasPackages: true } }, NEW_SCRIPT, true, ['ready']],
    ['a binary that a hook runs', { recipe: { check: ['./tool'] } }, { files: { tool: 'ELF' } }, true, []],
    ['a file that nothing names', {}, { files: { 'my.cnf': '' } }, true, []],
    ["a host's program in a unit's command", { recipe: { unit: 'db.service', command: ['/opt/db'] } }, {}, true, []],
    ['the command', {}, { recipe: { command: ['./db'] } }, true, []],
    ['a variable', {}, { recipe: { variables: { A: '' } } }, true, []],
    ['the sandbox', {}, { more: { hasReadOnlyRoot: true } }, true, []],
    ['a version number that the server reads', { files: { db: 'getenv UPSTART_VERSION' } }, {}, true, []],
    ["a variable of a unit's hooks", UNIT, { recipe: { variables: { A: '' } } }, false, ['ready']],
    ["a file of a unit's hooks", UNIT, { files: { 'my.cnf': '' } }, false, ['ready']],
    ["a file next to a unit's command", { recipe: { unit: 'db.service' } }, NEW_SCRIPT, true, ['ready']]
  ]
  for (const [what, both, change, restarts, tried] of CASES)
    it(`X26: ${what} is ${restarts ? 'a' : 'no'} reason for a restart`, async () => {
      const found = await compareVersions(await build(both), await build(both, change), false)
      assert.deepEqual([found.restartReasons.length > 0, found.triedHooks], [restarts, tried])
    })

  it('X25: a rollback has no trial, and the trial of a replacing version is advisory', async () => {
    const compare = async (more: Partial<ComparedVersion>) =>
      await compareVersions(await build(), await build(NEW_SCRIPT, { more }), false)
    const back = await compare({ upgrade: { schedule: { when, constraints: [{ kind: 'downgrade', to: 1 }] } } })
    assert.deepEqual([back.triedHooks, back.isReadyUnproven], [[], true])
    assert.equal((await compare({ replaces: ['hash'] })).isTrialAdvisory, true)
  })

  it('X26: a program, a needed file or a value that is newer than the server is a change of the host', async () => {
    const at = (name: string) => join(directory, name)
    mkdirSync(at('etc'))
    for (const name of ['db', 'etc/db.conf', 'env']) writeFileSync(at(name), 'A=1')
    symlinkSync('db', at('link'))
    const recipe = { command: [at('link')], environment: { file: at('env'), names: [] } }
    const started = { recipe, at: Date.now() + 1, values: { A: '1' }, pids: [], needed: [at('etc'), at('env')] }
    const find = () => findHostChange(started, at('data'))
    assert.equal(await find(), undefined)
    for (const name of ['etc/db.conf', 'db']) {
      while (statSync(at(name)).ctimeMs < started.at) utimesSync(at(name), 0, 0)
      assert.ok((await find())?.startsWith(`${at(name)} `))
    }
    symlinkSync('/bin', at('current'))
    const switched = await findHostChange(
      { ...started, values: {}, recipe: { command: [at('current/sh')] } },
      at('data')
    )
    assert.ok(switched?.startsWith(`${at('current')} `))
    writeFileSync(at('env'), 'A=2')
    assert.ok((await find())?.startsWith(`${at('env')} `))
  })
})

describe('the trial of hooks', () => {
  const yes = async () => true
  const no = async () => false
  const attempt = (name: TriedHook, codes: number[], control: Partial<TrialControl> = {}) =>
    tryHooks({
      ...{ triedHooks: [name], isTrialAdvisory: false, patienceMs: 0 },
      run: async () => ({ code: codes.shift()!, cause: 'own', text: 'its output' }),
      control: { isReady: yes, isReadyFromOutside: yes, wasOverdue: false, ...control }
    })

  it('X25: exit code 1 fails "ready" but not "leader", and a passing lapse fails neither', async () => {
    assert.match((await attempt('ready', [1, 1]))!.reason, /its output/)
    assert.match((await attempt('leader', [2, 2]))!.reason, /its output/)
    assert.deepEqual([await attempt('leader', [1]), await attempt('ready', [1, 0])], [undefined, undefined])
  })

  it('X25: a server that is still starting postpones the trial, and one that is overdue does not', async () => {
    await assert.rejects(attempt('ready', [1], { isReady: no }), { name: 'NotStarted' })
    assert.deepEqual(Object.keys((await attempt('ready', [1], { isReady: no, wasOverdue: true }))!), ['reason'])
  })

  it("X25: the trial only warns if the running version's hook would fail it too", async () =>
    assert.equal((await attempt('ready', [1, 1], { isReadyFromOutside: no }))?.isAdvisory, true))
})
