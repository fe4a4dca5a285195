/** SPEC S66, S67 on real peers. */
import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { Repository } from '../../../harness/repository.ts'
import { Site } from '../../platform/rehearsal/daemon/site.ts'

const CART = `export default class Cart {
  static methods = { put: 'mutator', get: 'observer' }
  constructor(context) { this.context = context }
  put(text) { this.context.state.put('item', text) }
  get() { return this.context.state.get('item') ?? null }
}`

describe('a host that has lost its place', function () {
  this.timeout(300_000)
  let site: Site
  before(async () => {
    process.env['UPSTART_SETTLE'] = '1s'
    site = await Site.create()
  })
  after(async () => {
    delete process.env['UPSTART_SETTLE']
    await site?.close()
  })

  async function deploy(version: number, fields: string): Promise<void> {
    const upgrade = `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: '', classes: { Cart: { object: './cart.js', ${fields} } } })`
    new Repository(site.at(`cart/v${version}`)).write({ 'upgrade.ts': upgrade, 'cart.js': CART })
    await site.upstart(`deploy cart/v${version}`)
  }

  it('S67: keeps serving until "remove --host", then passes its calls on, and keeps its data until "discard"', async () => {
    const ports = { store: await freePort(), web: await freePort() }
    const start = (name: keyof typeof ports) => {
      const flags = ['--label', `role=${name}`, '--gateway', `Cart@1=127.0.0.1:${ports[name]}`]
      return site.start(name, flags, undefined, { UPSTART_TEST_SPEED: '10' })
    }
    const call = async (name: keyof typeof ports, method: string, ...args: string[]) => {
      const init = { method: 'POST', body: JSON.stringify(args) }
      return await (await fetch(`http://127.0.0.1:${ports[name]}/call/Cart/${method}`, init)).text()
    }
    const hasData = () => globSync(site.at('web', 'objects', 'Cart', '*')).length > 0
    await start('store')
    const web = await start('web')
    await site.until('the peers know each other', ({ peers }) => peers.length === 2)
    await site.upstart('roster --group g')
    await deploy(1, '')
    await call('store', 'put', 'milk')
    await call('web', 'put', 'tea')

    await deploy(2, "past: 'subtype', rehearse: 'none', hosts: { label: 'role=store' }")
    await site.until('web is reported', ({ fleetProblems }) => fleetProblems!.some(({ kind }) => kind === 'misplaced'))
    assert.match(await call('web', 'get'), /tea/)

    assert.match(await site.upstart('remove Cart --host store', 1), /Cart belongs on store/)
    assert.match(await site.upstart('remove Cart --host web'), /Cart has ended on web/)
    assert.match(await call('web', 'get'), /milk/)
    await site.fleet.processes.stop(web, 'SIGKILL')
    await start('web')
    await until('the gateway reaches the store again', async () => /milk/.test(await call('web', 'get')))
    await site.until('nothing needs the operator', ({ concerns }) => concerns!.length === 0)
    assert.match(await site.upstart('remove Cart --host web'), /does not run Cart/)
    assert.ok(hasData())
    await site.upstart('discard Cart --data web')
    assert.ok(!hasData())
  })
})
