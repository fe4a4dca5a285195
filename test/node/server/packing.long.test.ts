import assert from 'node:assert/strict'
import { hash, randomBytes } from 'node:crypto'
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { LiveFleet } from '../../harness/fleet.ts'
import { ToyOperator } from './toy-operator.ts'

const MIB = 1024 * 1024

describe('what pack makes of servers (SPEC X; real peers)', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofEachTest()
  const toy = new ToyOperator(fleet)
  const { cluster } = toy
  const put = (path: string, contents: string | Uint8Array, mode = 0o755) => {
    mkdirSync(join(fleet.directory, path, '..'), { recursive: true })
    writeFileSync(join(fleet.directory, path), contents, { mode })
  }

  it('X13: files that object, migration and rollback share are packed once, and arrive unchanged', async () => {
    await cluster.start(1)
    const [old, next, common] = [randomBytes(2 * MIB), randomBytes(2 * MIB + 1), randomBytes(2 * MIB)]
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

  it('X13: commands that peers could not run are refused', async () => {
    const refusal = async (recipe: object) => {
      cluster.write(1, recipe)
      return await toy.refused(toy.packLine(1))
    }
    assert.match(await refusal({ ready: ['./ready.sh'] }), /Usage: .*"ready" runs .* no file service\/ready.sh/)
    put('v1/service/ready.sh', '#!/bin/sh\n', 0o644)
    assert.match(await refusal({ ready: ['./ready.sh'] }), /Usage: .*chmod \+x service\/ready.sh/)
    chmodSync(join(fleet.directory, 'v1/service/ready.sh'), 0o755)
    assert.match(await refusal({ finish: ['./ready.sh'], exclude: ['ready.sh'] }), /Usage: .*is not packed/)
    assert.match(await refusal({ directory: undefined }), /Usage: .*has no "directory"/)
    await toy.pack(1, { ready: ['./ready.sh'], check: ['/opt/of/the/host'] })
  })
})
