import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readDefinition } from '../../../../node/authoring/pack/modules/author-modules.ts'
import { readStop } from '../../../../node/authoring/scaffold/stop-settings.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { LiveFleet } from '../../../harness/fleet.ts'
import { ToyOperator } from './toy-operator.ts'

const LISTEN = `const net = require('node:net'); process.title = 'toy server'
const servers = [0, 1].map(() => net.createServer().listen(0, '127.0.0.1'))
setTimeout(() => process.exit(), 120000)
servers[1].on('listening', () => console.log(JSON.stringify(servers.map((one) => one.address().port))))`

describe('the commands of authors, for servers (SPEC X; real peers)', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofEachTest()
  const toy = new ToyOperator(fleet)
  const { cluster } = toy
  const at = (path: string) => join(fleet.directory, path)
  const definitionOf = (version: number): Promise<any> => readDefinition(at(`v${version}/upgrade.ts`))

  it('init --server takes the command and the stop from the unit, and the ports from the process', async () => {
    mkdirSync(at('stored'))
    writeFileSync(at('toy.conf'), `dir ${at('stored')}`)
    const start = `ExecStart=/usr/bin/toyd ${at('toy.conf')} --dir ${at('stored')}`
    writeFileSync(
      at('toy.service'),
      `[Service]\n${start}\nEnvironment=TOKEN=s3cret\nKillSignal=SIGINT\nTimeoutStopSec=2min 5\n`
    )
    const child = spawn(process.execPath, ['-e', LISTEN], { cwd: at('stored'), stdio: ['ignore', 'pipe', 'ignore'] })
    try {
      const ports: number[] = JSON.parse(String((await once(child.stdout, 'data'))[0])).sort(
        (a: number, b: number) => a - b
      )
      const missing = await toy.refused(`init --server --pid ${child.pid}`)
      assert.match(missing, /--command COMMAND --writes \S+stored/s)
      const line = `init --server --pid ${child.pid} --unit ./toy.service --writes stored --json`
      const { notes, next } = JSON.parse(await toy.upstart(line))
      assert.match(notes.join('\n'), new RegExp(`port ${ports.join(', ')} .*localhost`))
      assert.match(notes.join('\n'), /toy.conf .* \S+stored/)
      assert.match(next.at(-1), /^upstart adopt Toyd .*stored=stored/)
    } finally {
      child.kill('SIGKILL')
    }
    const { programs, classes } = await definitionOf(1)
    const { command, stop, environment } = programs['./Toyd.server.js']
    assert.deepEqual(command, ['/usr/bin/toyd', at('toy.conf'), '--dir', 'stored'])
    assert.deepEqual([stop, environment.names], [{ signal: 'SIGINT', within: '125s' }, ['TOKEN']])
    assert.deepEqual(classes[0].needs.files, [at('toy.conf'), environment.file])
    await toy.upstart(toy.packLine(1))
    assert.equal(readFileSync(at('1.upgrade')).includes('s3cret'), false)
  })

  it('the stop settings of a running unit become those of the recipe', () => {
    const read = (signal?: string, timeout?: string) => readStop({ signal, timeout, type: 'notify', hasCommand: false })
    assert.deepEqual(read('2', '1min 30s'), { stop: { signal: 'SIGINT', within: '90s' }, notes: [] })
    for (const endless of ['0', 'infinity', '2w']) assert.equal(read('15', endless).stop.within, '1d')
    assert.deepEqual([read('9').stop.signal, read('9').notes.length], ['SIGTERM', 1])
  })

  it('the next version starts from the code that two rollbacks have brought back', async () => {
    await cluster.start(1, { finish: 'true', leader: 'false' })
    for (const version of [2, 4]) {
      await toy.ship(version)
      await toy.undo()
    }
    await cluster.allRun(5)
    const parents = toy.parents(6)
    assert.match(await toy.refused(`init --client lib ${parents}`), /Usage: .*\bToy\b.*server/)
    assert.match(await toy.refused(`init --undo ${toy.parents(3)}`), /Usage: .*\bToy\b.*server/)
    await toy.upstart('init --running')
    assert.match(readFileSync(at('v6/service/server.sh'), 'utf8'), /start 1 /)
    assert.deepEqual(decodeVersion((await definitionOf(6)).classes[0]).server, { kind: 'server', leader: true })
    // Without a change, the generated sources would never be started.
    writeFileSync(at('v6/service/newer'), '')
    writeFileSync(
      at('v6/upgrade.ts'),
      readFileSync(at('v6/upgrade.ts'), 'utf8').replace("// undo: 'never'", "undo: 'never'")
    )
    await toy.upstart(toy.packLine(6))
    await toy.upstart('inject 6.upgrade')
    await cluster.allRun(6)
    await toy.upstart(`abort 6 ${toy.operator}`)
    await toy.upstart('init --running')
    assert.equal(decodeVersion((await definitionOf(7)).classes[0]).server?.undo, 'never')
    assert.deepEqual((await toy.upstart(toy.packLine(7))).match(/^7.upgrade: version 7/)?.length, 1)
    await toy.upstart('inject 7.upgrade')
    await cluster.allRun(7)
    await toy.upstart('init --again 4')
    assert.ok(existsSync(at('v8/service/server.sh')))
    await toy.upstart(toy.packLine(8))
  })
})
