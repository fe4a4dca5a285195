/** `init` tells the users of an earlier recipe which hooks the tested recipe has gained. */
import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { LiveFleet } from '../../../../harness/fleet.ts'
import { ToyOperator } from '../toy-operator.ts'

const RECIPE = `import { defineUpgrade } from 'upstart-peer'
const server = { unit: 'redis-server.service', ready: 'true', leader: 'false' }
export default defineUpgrade({ version: 1, description: 'Redis', classes: { Redis: { server } } })
`

describe('a fleet whose recipe lacks hooks', function () {
  this.timeout(300_000)
  const fleet = LiveFleet.ofEachTest()

  it('"init --manage" names them, and the next version has them as comments', async () => {
    const operator = new ToyOperator(fleet)
    mkdirSync(join(fleet.directory, 'v1'))
    writeFileSync(join(fleet.directory, 'v1/upgrade.ts'), RECIPE)
    await fleet.embed('p0', 'g0')
    await operator.upstart(operator.packLine(1))
    // The peer has no agent, so the version would fail if the peer tried to install it.
    await operator.upstart(`pause ${operator.operator}`)
    await operator.upstart('inject 1.upgrade')
    const lack = /Redis lacks these hooks of the tested recipe for Redis: beforeStop, afterAbort/
    assert.match(await operator.refused('init . --manage redis-server'), lack)
    const { notes } = JSON.parse(await operator.upstart('init . --running --json'))
    assert.match(notes.join(), lack)
    assert.match(readFileSync(join(fleet.directory, 'v2/upgrade.ts'), 'utf8'), /^ +\/\/ beforeStop: /m)
  })
})
