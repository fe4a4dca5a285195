/** Creates a fleet for staging in a repository that already has the one for production. */
import assert from 'node:assert/strict'
import { mkdir, rename } from 'node:fs/promises'
import { ContextFleet } from '../context-fleet.ts'
import { inProcess } from '../in-process.ts'

const STAGING = 'staging/upstart-fleet.yaml'

describe('"fleet new" for a second fleet', function () {
  this.timeout(60_000)
  let fleet: ContextFleet
  const create = async (line: string): Promise<string> => (await fleet.upstart(`fleet new ${line}`)).notes.join('\n')

  beforeEach(async () => {
    fleet = await ContextFleet.create()
  })
  afterEach(() => fleet.close())

  it('C83: writes the file that --context names, and repeats it in the next command', async () => {
    const { code, out } = await inProcess(fleet.directory, ['fleet', 'new', 'staging', '--context', STAGING], 'upstart')
    assert.equal(code, 0)
    assert.ok(out.includes(`next: upstart host add --context ${STAGING} root@HOST`), out)
  })

  it('C83: says which fleet a command from a notification may act on, until that fleet is moved', async () => {
    const staging = `staging --context ${STAGING}`
    assert.match(await create(staging), /notification .* may act on the fleet of upstart-fleet\.yaml/)
    assert.doesNotMatch(await create('shop'), /notification/)
    await mkdir(fleet.path('production'))
    for (const name of ['upstart-fleet.yaml', '.upstart'])
      await rename(fleet.path(name), fleet.path(`production/${name}`))
    assert.doesNotMatch(await create(staging), /notification/)
  })
})
