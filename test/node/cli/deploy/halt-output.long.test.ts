/** The output that `deploy` shows for each way in which a release can fail. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { freePort } from '../../../harness/free-port.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Repository } from '../../../harness/repository.ts'
import { inProcess } from '../in-process.ts'

const SETTINGS = 'name: Desk\ncommand: node server.mjs\nmigrate: node migrate.mjs\ndata: [notes/]\nhosts: one\n'
/** The error must not be the last line. */
const MORE_LINES = "for (let at = 0; at < 40; at++) console.log('part ' + at)"
const FAILED_REQUEST = `console.error(new TypeError('titel is not a function')); ${MORE_LINES}; response.statusCode = 500`

function release({ settings = '', migrate = '', start = '', request = '' }): Record<string, string> {
  return {
    'upstart-service.yaml': SETTINGS + settings,
    'migrate.mjs': migrate,
    'server.mjs': `import { createServer } from 'node:http'
${start}
createServer(({ url }, response) => {
  if (url === '/notes') { ${request} }
  response.end('notes')
}).listen(process.env.PORT)
`
  }
}

describe('the output in a halt', function () {
  this.timeout(600_000)
  let app: Repository
  let client: Promise<void>
  let isOver = false
  const { UPSTART_SETTLE: settle } = process.env

  async function upstart(line: string, succeeds = true): Promise<string> {
    const { code, out, error } = await inProcess(app.directory, line.split(' '), 'upstart')
    assert.equal(code === 0, succeeds, `upstart ${line}: ${error}${out}`)
    return `${error}${out}`
  }
  async function deployFaulty(faults: Parameters<typeof release>[0], flags = ''): Promise<string> {
    app.commit('Add a fault', release(faults))
    return await upstart(`deploy${flags}`, false)
  }
  async function sendRequests(port: number): Promise<void> {
    for (; !isOver; await delay(100)) await (await fetch(`http://127.0.0.1:${port}/notes`)).text()
  }

  before(async function () {
    if ((await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
    process.env['UPSTART_SETTLE'] = '100ms'
    app = new Repository(mkdtempSync(join(tmpdir(), 'upstart-halts-')))
    const port = await freePort()
    await upstart(`fleet new --local 1 --set proxy=Desk=127.0.0.1:${port}`)
    app.commit('Add the desk', release({}))
    await upstart('deploy')
    client = sendRequests(port)
  })
  after(async () => {
    if (app === undefined) return
    if (settle === undefined) delete process.env['UPSTART_SETTLE']
    else process.env['UPSTART_SETTLE'] = settle
    isOver = true
    await client.finally(() => upstart('fleet stop'))
    removeDirectory(app.directory)
  })

  it('has the error of a migration that fails in the rehearsal, and its position', async () => {
    const printed = await deployFaulty({ migrate: `${MORE_LINES}; null.titel` })
    assert.match(printed, /error: "migrate" failed: node exited with code 1: TypeError: .*titel.*\| .*migrate\.mjs:1/s)
  })

  it('has the error that a start logs to stdout', async () => {
    const start = `console.log('init.go:7 [F] the template is missing'); ${MORE_LINES}; process.exitCode = 1; await new Promise(() => {})`
    const printed = await deployFaulty({ start, settings: 'rehearse: none\n' })
    assert.match(printed, /cause: .*the template is missing.*\| init\.go:7 \[F\]/s)
    assert.doesNotMatch(printed, /start failed/)
  })

  it('has the error of the requests that fail in the rehearsal', async () => {
    const printed = await deployFaulty({ request: FAILED_REQUEST })
    assert.match(
      printed,
      /found by the rehearsal.*\n {2}first failing request: GET \/notes \(500\)\n {2}\| TypeError: titel is not a/
    )
    assert.ok(printed.slice(printed.indexOf('cause: ')).split('\n').length <= 12, printed)
    assert.match(await upstart('findings practice-1'), /GET \/notes returns 500, but returned 200/)
  })

  it('has the step of a slow rehearsal, and a short command that accepts its failed start', async () => {
    const printed = await deployFaulty(
      { start: 'await new Promise((done) => setTimeout(done, 15_000)); null.titel' },
      ' --verbose'
    )
    assert.match(printed, /rehearsing: migrating and starting the new version/)
    assert.doesNotMatch(printed, /of.versions/)
    const [command] = /accept \d+ --only \d-findings?@\w+/.exec(printed)!
    assert.match(await upstart(`${command}0`, false), /nothing was sent/)
    await upstart(`${command} --out .git/acceptance.json`)
    assert.match(readFileSync(app.path('.git/acceptance.json'), 'utf8'), /Desk:failure:start/)
  })

  it('says so if failed requests have left no error', async () => {
    assert.match(await deployFaulty({ request: 'response.statusCode = 500' }), /the service printed no error/)
  })

  it('has the error of the real requests that fail', async () => {
    process.env['UPSTART_SETTLE'] = '60s'
    const printed = await deployFaulty({ request: FAILED_REQUEST, settings: 'rehearse: none\n' })
    assert.match(printed, /TypeError: titel is not a function.*\| +at .*server\.mjs:4/s)
    assert.equal(printed.match(/titel is not a function/g)!.length, 1, printed)
  })
})
