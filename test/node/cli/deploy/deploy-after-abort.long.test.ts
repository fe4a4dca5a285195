/** Two applications on one real peer, of which one has an aborted release. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { freePort } from '../../../harness/free-port.ts'
import { Repository } from '../../../harness/repository.ts'
import { ContextFleet } from '../context-fleet.ts'
import { inProcess } from '../in-process.ts'

const SERVER = `require('node:http')
  .createServer((_, response) => response.end(require('node:fs').readFileSync('edition')))
  .listen(process.env.PORT)`
const settings = (name: string): string =>
  `name: ${name}\ncommand: node server.cjs\ndata: [notes.txt]\nhosts: one\nrehearse: none\n`
const NAMES = ['Desk', 'Mail'] as const
type Name = (typeof NAMES)[number]

describe('upstart deploy, after the abort of one of two applications', function () {
  this.timeout(600_000)
  let fleet: ContextFleet
  const apps = new Map<Name, { repository: Repository; port: number }>()
  const environment = { ...process.env }

  before(async () => {
    fleet = await ContextFleet.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: fleet.path('cache') })
    for (const name of NAMES) apps.set(name, { repository: new Repository(fleet.path(name)), port: await freePort() })
    await fleet.start('a', [], { proxy: [...apps].map(([name, { port }]) => `${name}=127.0.0.1:${port}`) })
    for (const name of NAMES)
      await release(name, 'first', { 'upstart-service.yaml': settings(name), 'server.cjs': SERVER })
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await fleet.close()
  })

  async function upstart(name: Name, line: string, expected = 0): Promise<string> {
    const { code, out, error } = await inProcess(apps.get(name)!.repository.directory, line.split(' '), 'upstart')
    assert.equal(code, expected, `upstart ${line}: ${error}${out}`)
    return (error + out).replace(/\s+/g, ' ')
  }
  async function release(name: Name, edition: string, files: Record<string, string> = {}): Promise<string> {
    apps.get(name)!.repository.commit(`Ship the ${edition} edition`, { edition, ...files })
    return await upstart(name, 'deploy')
  }
  const editionOf = async (name: Name): Promise<string> =>
    await (await fetch(`http://127.0.0.1:${apps.get(name)!.port}/`)).text()

  it('L11: the other application is released', async () => {
    await release('Desk', 'faulty')
    await upstart('Desk', 'abort 3')
    await release('Mail', 'second')
    assert.equal(await editionOf('Mail'), 'second')
  })

  it('U34: the next release corrects the aborted one, and a repeated abort says that it does not stop the correction', async () => {
    assert.match(await release('Desk', 'corrected'), /this release corrects version 3/)
    assert.equal(await editionOf('Desk'), 'corrected')
    assert.match(
      await upstart('Desk', 'abort 3 --out ../abort.json'),
      /does not stop version 5 of Desk.*upstart abort 5/
    )
  })

  it('U34: the rollback of the correction restores the last good release', async () => {
    await upstart('Desk', 'undo')
    await upstart('Desk', 'wait')
    assert.deepEqual([await editionOf('Desk'), await editionOf('Mail')], ['first', 'second'])
  })
})
