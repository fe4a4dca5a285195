import assert from 'node:assert/strict'
import { join } from 'node:path'
import { HIDE_CHECKS, lastLines, type OutputLine, outputDirectory } from '../../../../node/peer/processes/output-log.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { until } from '../../../harness/fleet.ts'
import { linkOf, METHODS } from '../../library/program/fixture.ts'
import { caller, Place, World } from '../../peer/processes/fixture.ts'
import { runUpstart } from '../run-upstart.ts'

describe('upstart logs, for a program that logs every request', () => {
  let place: Place
  let host: ProcessHost
  let all: OutputLine[]
  const logs = async (...flags: string[]) =>
    (await runUpstart(['logs', 'Value', '--data', place.directory, '--no-follow', ...flags])).out
  const countLines = (text: string): number => text.trimEnd().split('\n').length

  before(async () => {
    place = new Place()
    const directory = outputDirectory(place.directory)
    host = new ProcessHost({ directory: join(place.directory, 'host'), sandbox: 'none', outputDirectory: directory })
    const link = await linkOf(place, { command: ['node', './access-log.ts'], methods: METHODS })
    const object = await host.warm({ ...place.plan(1, link), object: 'Value' }, new World())
    await object.start()
    object.serve()
    await caller(object)(1, 'get')
    const read = () => lastLines(directory, 'Value', { last: Number.POSITIVE_INFINITY })
    const countChecks = async () => (await read()).filter(({ text }) => text.includes('GET /health')).length
    await until('the start has logged its check', async () => (await countChecks()) > 0)
    await until('two checks are marked', async () => {
      const before = await countChecks()
      await object.health()
      await until('the check is logged', async () => (await countChecks()) > before)
      all = await read()
      return all.slice(-2).every(({ isHealthCheck }) => isHealthCheck)
    })
  })
  after(async () => {
    await host.close()
    place.remove()
  })

  it('leaves out the health checks, says so, and does not count them towards --last', async () => {
    const text = await logs()
    assert.match(text, /Value@1 {2}\S+ "POST \/get HTTP\/1.1" 200/)
    assert.equal(countLines(text), all.filter(({ isHealthCheck }) => !isHealthCheck).length)
    assert.match(text, /peer {2}Value@1 logs each of the peer's health checks.*--all/)
    assert.equal(await logs('--last', '1'), `${text.trimEnd().split('\n').at(-1)}\n`)
  })

  it('shows every line with --all and with --json', async () => {
    assert.equal(countLines(await logs('--all')), all.length)
    assert.deepEqual(JSON.parse(await logs('--json')).lines, all)
  })

  it('leaves them out of the JSON if a command on another machine asks for that', async () => {
    process.env[HIDE_CHECKS] = '1'
    const json = await logs('--json').finally(() => delete process.env[HIDE_CHECKS])
    assert.deepEqual(
      JSON.parse(json).lines,
      all.filter(({ isHealthCheck }) => !isHealthCheck)
    )
  })
})
