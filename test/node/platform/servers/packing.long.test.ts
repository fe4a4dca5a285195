import assert from 'node:assert/strict'
import { hash, randomBytes } from 'node:crypto'
import { chmodSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { writeRollback } from '../../../../node/authoring/pack/rollback/rollback-file.ts'
import { openUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { freePort } from '../../../harness/daemons.ts'
import { LiveFleet } from '../../../harness/fleet.ts'
import { ToyOperator } from './toy-operator.ts'

const MIB = 1024 * 1024
const WEB = `require('node:http').createServer((_, response) => response.end()).listen(process.env.PORT, '127.0.0.1')`

describe('what pack makes of servers (SPEC X; real peers)', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofEachTest()
  const toy = new ToyOperator(fleet)
  const { cluster } = toy
  const put = (path: string, contents: string | Uint8Array, mode = 0o755) => {
    mkdirSync(join(fleet.directory, path, '..'), { recursive: true })
    writeFileSync(join(fleet.directory, path), contents, { mode })
  }

  it('files that object, migration and rollback share are packed once, and arrive unchanged', async () => {
    await cluster.start(1)
    const old = randomBytes(2 * MIB)
    const next = randomBytes(2 * MIB + 1)
    const common = randomBytes(2 * MIB)
    const long = `lib/${'deep/'.repeat(30)}common`
    put('v2/service/bin/engine', old)
    put(`v2/service/${long}`, common)
    await toy.ship(2)
    await cluster.allRun(2)
    put('v3/service/bin/engine', next)
    put(`v3/service/${long}`, common)
    put('v3/old/engine', old)
    const migration = (files: string[], sums: string) => {
      const line = `cp $UPSTART_OLD_STATE/data $UPSTART_NEW_STATE && sha256sum ${sums} >> ${fleet.directory}/sums`
      return JSON.stringify({ command: ['sh', '-c', line], files })
    }
    const there = migration(['./service'], `service/bin/engine service/${long}`)
    const back = migration(['./service', './old/engine'], 'old/engine service/bin/engine')
    const { bundle } = await toy.pack(3, {}, `transform: ${there}, undo: ${back}`)
    assert.ok(bundle.length < 7 * MIB, `${bundle.length} bytes for three files of 2 MiB`)
    await toy.upstart('inject 3.upgrade')
    await cluster.allRun(3)
    await toy.undo()
    await cluster.allRun(4)
    const sums = readFileSync(join(fleet.directory, 'sums'), 'utf8').match(/^\w+/gm)
    assert.deepEqual(
      sums,
      [next, common, old, next].map((one) => hash('sha256', one))
    )
  })

  it('a service becomes a server and a service again, and its author is told what that means', async () => {
    await fleet.embed('p0', 'g0', { hosted: 'in processes' })
    await fleet.rosters(await fleet.client(), 1)
    const service = (version: number) => {
      put(`v${version}/service/web.cjs`, WEB)
      const object = { command: [process.execPath, 'web.cjs'], directory: './service', listen: 'port', http: true }
      const upgrade = { version, description: '', classes: { Toy: { object, needs: { network: true } } } }
      const text = `import { defineUpgrade } from 'upstart-peer'\nexport default defineUpgrade(${JSON.stringify(upgrade)})`
      put(`v${version}/upgrade.ts`, text)
      return toy.upstart(toy.packLine(version))
    }
    mkdirSync(join(fleet.directory, 'control'))
    assert.match(await service(1), /note: Toy .*network.* server/)
    await toy.upstart('inject 1.upgrade')
    await cluster.allRun(1)
    const { warnings } = await toy.pack(2, { ports: { [await freePort()]: 1 } })
    assert.deepEqual(
      warnings.map((text: string) => /localhost|--proxy|no "undo"/.exec(text)?.[0] ?? text),
      ['localhost', '--proxy', 'no "undo"']
    )
    assert.match(await toy.upstart('sign 2.upgrade --key key-2'), /Toy .*server.*port \d+ to 1/)
    assert.match(await toy.upstart('inject 2.upgrade'), /Toy is a server/)
    await cluster.allRun(2)
    assert.match(await toy.undo(), /note: .*Toy@3/)
    await cluster.allRun(3)
    await toy.ship(4)
    await cluster.allRun(4)
    await service(5)
    await toy.upstart('inject 5.upgrade')
    await cluster.allRun(5)
    await toy.undo()
    await cluster.allRun(6)
    assert.equal(cluster.journal('start 4').length, 2)
  })

  it('a rollback that is written by hand gets the same marks, and undo: never packs none', async () => {
    const rollbackIn = async (version: number) => {
      const file = await openUpgradeFile(join(fleet.directory, `${version}.upgrade`))
      const init = { upgrade: file.envelope, bundle: file.bundle(), expiresMs: 0, signers: async () => [] }
      return await writeRollback({ ...init, out: join(fleet.directory, 'back') }).finally(() => file.close())
    }
    const migration = "transform: { command: ['true'] }"
    await toy.pack(1)
    assert.match((await toy.pack(2, {}, migration)).warnings.join(), /undo: \{ command: /)
    assert.deepEqual((await toy.pack(2, {}, `${migration}, undo: 'never'`)).warnings, [])
    assert.equal(await rollbackIn(2), undefined)
    const written = cluster.write(3, { finish: 'true', leader: 'true' }, 'ways: { 1: null }', 'replaces: [2],')
    renameSync(written, join(fleet.directory, 'v2/undo'))
    assert.match(await toy.refused(toy.packLine(2)), /Malformed: version 2 has undo: 'never'/)
    await toy.pack(2)
    assert.deepEqual((await rollbackIn(2))!.classes[0]!.schedule.constraints, [
      { kind: 'rolling', by: 'group', unavailable: 1 },
      {
        kind: 'guard',
        failedPerMillion: 0,
        unhealthyPerMillion: 0,
        worse: { factorPercent: 200, differencePerMillion: 10_000, calls: 100 }
      },
      { kind: 'server', leader: true },
      { kind: 'downgrade', to: 1 }
    ])
  })

  it('commands that peers could not run are refused', async () => {
    const refusal = async (recipe: object) => {
      cluster.write(1, recipe)
      return await toy.refused(toy.packLine(1))
    }
    assert.match(await refusal({ ready: ['./ready.sh'] }), /Usage: .*"ready" .* no file service\/ready.sh/)
    put('v1/service/ready.sh', '#!/bin/sh\n', 0o644)
    assert.match(await refusal({ ready: ['./ready.sh'] }), /Usage: .*chmod \+x service\/ready.sh/)
    chmodSync(join(fleet.directory, 'v1/service/ready.sh'), 0o755)
    assert.match(await refusal({ finish: ['./ready.sh'], exclude: ['ready.sh'] }), /Usage: .*is not packed/)
    assert.match(await refusal({ directory: undefined }), /Usage: .*has no "directory"/)
    await toy.pack(1, { ready: ['./ready.sh'], check: ['/opt/of/the/host'] })
  })
})
