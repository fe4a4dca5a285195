/** What an application does to its data after it has responded, or after its health check. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { Repository } from '../../../../harness/repository.ts'
import { ask, BOUND_MS, Site } from './site.ts'

/** It saves on a timer, and has no handler for its stop signal. */
const server = (atStart = ''): string => `const fs = require('node:fs')
let notes = fs.existsSync('notes.json') ? JSON.parse(fs.readFileSync('notes.json')) : []
let saved = JSON.stringify(notes)
setInterval(() => {
  if (JSON.stringify(notes) !== saved) fs.writeFileSync('notes.json', (saved = JSON.stringify(notes)))
}, 2000)
require('node:http').createServer((request, response) => {
  if (request.method === 'POST') notes.push('note ' + notes.length)
  response.end(JSON.stringify(request.method === 'POST' ? 'stored' : notes))
}).listen(process.env.PORT, '127.0.0.1', () => { ${atStart} })
`
const SETTINGS = `name: Notes
command: node server.cjs
data: [notes.json]
hosts: one
schedule: { when: immediately, constraints: [] }
`

describe('Y5, Q40: an application that changes its data late', function () {
  this.timeout(600_000)
  let site: Site
  let app: Repository
  let port: number
  const environment = { ...process.env }

  before(async () => {
    site = await Site.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: site.at('cache') })
    port = await freePort()
    await site.start('a', ['--proxy', `Notes=127.0.0.1:${port}`])
    app = new Repository(site.at('notes'))
    app.commit('First release', { 'server.cjs': server(), 'upstart-service.yaml': SETTINGS })
    await site.upstart('deploy notes')
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await site?.close()
  })

  const countNotes = async (): Promise<number> => JSON.parse(await ask(port, 'GET', '/')).length

  it('keeps the writes that it has acknowledged, but saves only on a timer', async () => {
    let acknowledged = 0
    let isDeployed = false
    app.commit('Second edition', { edition: '2' })
    const deployed = site.upstart('deploy notes').finally(() => {
      isDeployed = true
    })
    const write = async (): Promise<boolean> => {
      if ((await ask(port, 'POST', '/', '')).includes('stored')) acknowledged += 1
      return isDeployed
    }
    await Promise.all([deployed, until('the release is out', write, BOUND_MS)])
    assert.equal(await countNotes(), acknowledged)
  })

  it('keeps the earlier data of a release whose rehearsal has seen no change', async () => {
    const listKept = (): string[] => globSync(site.at('*/previous/Notes/version-1-*/files/object/notes.json'))
    await until('the copy is kept', () => listKept().length === 1, BOUND_MS)
    assert.match(readFileSync(listKept()[0]!, 'utf8'), /note 0/)
  })

  it('halts a release that deletes data some seconds after its start', async () => {
    const before = await countNotes()
    app.commit('Clean up', { 'server.cjs': server('setTimeout(() => { notes = notes.slice(1) }, 2500)') })
    assert.match(await site.upstart('deploy notes', 3), /notes\.json/)
    assert.equal(await countNotes(), before)
  })
})
