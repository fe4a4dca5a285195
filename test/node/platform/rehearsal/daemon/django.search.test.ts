/**
 * Deploys everyday releases and mistakes of a Django application, each to a new peer whose clients keep sending requests. The
 * releases must be installed, and the rehearsal must stop the mistakes. It needs Debian's `python3-django`.
 */
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { type Change, MISTAKES, RELEASES } from './django-changes.ts'
import { Site, Traffic } from './site.ts'

const PYTHON = '/usr/bin/python3'
const PAGES = [
  '/',
  '/orders/2/',
  '/orders/5/edit/',
  '/orders.csv',
  '/api/products',
  '/admin/shop/product/',
  '/admin/shop/order/3/change/'
]
const TOKEN = 'a1'.repeat(32)

const definition = (version: number, fields = ''): string => `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'the shop', classes: { Shop: {
  object: { command: ['${PYTHON}', 'server.py'], directory: './service', listen: 'port', http: true }, ${fields} } } })`

async function writeVersion(site: Site, { edits = [], migration }: Change): Promise<void> {
  removeDirectory(site.at('up'))
  for (const version of ['v1', 'v2']) await cp(site.at('first'), site.at('up', version), { recursive: true })
  for (const [file, from, to] of edits) await site.edit(`up/v2/service/shop/${file}`, from, to)
  const migrate = (to: string) => `{ command: ['sh', './migrate.sh', '${to}'], files: ['./service'] }`
  const fields = migration === undefined ? '' : `transform: ${migrate('0002')}, undo: ${migrate('0001')}`
  await writeFile(site.at('up/v2/upgrade.ts'), definition(2, `past: 'subtype', ${fields}`))
  if (migration === undefined) return
  const source = `from django.db import migrations, models
class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]
    operations = [${migration}]\n`
  await writeFile(site.at('up/v2/service/shop/migrations/0002_change.py'), source)
}

/** Reads a page, and places an order. */
async function useShop(port: number, session: string, step: number): Promise<void> {
  const headers = { cookie: `sessionid=${session}; csrftoken=${TOKEN}` }
  const send = async (path: string, status: number, init?: RequestInit): Promise<void> => {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { headers, redirect: 'manual', ...init })
    assert.equal(response.status, status, `${path}: ${await response.text()}`)
  }
  await send(PAGES[step % PAGES.length]!, 200)
  const order = {
    csrfmiddlewaretoken: TOKEN,
    product: `${1 + (step % 10)}`,
    quantity: '3',
    address: `${step} High Street`
  }
  await send('/orders/new/', 302, { method: 'POST', body: new URLSearchParams(order) })
}

describe('upstart deploy, with a Django application', function () {
  this.timeout(600_000)
  let site: Site
  let session: string

  before(async function () {
    const isMissing = (await trySandbox()).bwrap === null || spawnSync(PYTHON, ['-c', 'import django']).status !== 0
    if (isMissing) return this.skip() // lacks: bubblewrap or python3-django
    Object.assign(process.env, { UPSTART_SETTLE: '1s' })
    site = await Site.create()
    await cp(join(import.meta.dirname, '../../../../fixtures/django'), site.at('first'), { recursive: true })
    session = execFileSync(PYTHON, ['-B', 'seed.py'], { cwd: site.at('first/service'), encoding: 'utf8' })
    await writeFile(site.at('first/upgrade.ts'), definition(1))
    await site.upstart('pack first -o v1.upgrade')
  })
  afterEach(() => site?.reset())
  after(async () => {
    delete process.env['UPSTART_SETTLE']
    await site?.close()
  })

  async function deploy(change: Change, exitCode: number): Promise<string> {
    const port = await freePort()
    await writeVersion(site, change)
    await site.start('a', ['--proxy', `Shop@1=127.0.0.1:${port}`])
    await site.upstart('inject v1.upgrade')
    await site.untilRuns('Shop', 1)
    for (const step of PAGES.keys()) await useShop(port, session, step)
    await using _ = new Traffic((step) => useShop(port, session, step), 1000)
    const said = await site.upstart('deploy up', exitCode).catch(async (error: Error) => {
      throw new Error(`${error.message}\n${await site.upstart('findings --data a').catch(String)}`)
    })
    console.log(said)
    return said
  }

  for (const [name, change] of Object.entries(RELEASES))
    it(`installs ${name}`, async () => assert.match(await deploy(change, 0), /compared \d+ reads, \d+ write/))
  for (const [name, change] of Object.entries(MISTAKES))
    it(`halts if ${name}`, async () => assert.match(await deploy(change, 3), /^cause: /m))
})
