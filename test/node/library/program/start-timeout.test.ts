/** The advice for a program that does not become healthy in time. */
import assert from 'node:assert/strict'
import { objectOf } from '../../../../node/library/program/object.ts'
import { objectProgramSchema } from '../../../../src/upgrade/program.ts'
import { Place } from '../../peer/processes/fixture.ts'

describe('a start that takes too long @long', function () {
  this.timeout(30_000)
  let place: Place
  beforeEach(() => {
    place = new Place()
  })
  afterEach(() => place.remove())

  async function start(script: string) {
    const program = objectProgramSchema.parse({ command: ['node', '-e', script], http: true, listen: 'port' })
    const supervision = { startMs: 3_000, stopMs: 1_000, slowStartFix: 'wait longer' }
    const Class = objectOf(program, place.directory, undefined, supervision)
    const context: any = { peer: 'peer', group: null, version: 1, directory: place.directory, log: () => undefined }
    await new Class(context).start!()
  }
  const serve = (port: string) =>
    `require('http').createServer((_, response) => response.writeHead(503).end()).listen(${port}, '127.0.0.1')`

  it('names the port of a program that ignores PORT', async () => {
    await assert.rejects(start(serve('0')), /within 3 s \(it listens on port \d+; make it listen on \$PORT\)/)
  })

  it('advises more time for a program that also listens on PORT', async () => {
    await assert.rejects(start(`${serve('0')}; ${serve('process.env.PORT')}`), /within 3 s \(wait longer\)/)
  })
})
