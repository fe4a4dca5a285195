/**
 * SPEC Q40: ten mistakes and ten everyday releases of a Django application are deployed from its repository to two real peers, while a
 * client on each host places orders. The tests tell one story, and share the fleet.
 */
import assert from 'node:assert/strict'
import { globSync, readdirSync } from 'node:fs'
import { appendFile, writeFile } from 'node:fs/promises'
import type { RehearsalDetails } from '../../../../../node/platform/rehearsal/daemon/results.ts'
import { Repository } from '../../../../harness/repository.ts'
import { type Change, MISTAKES } from './django-changes.ts'
import { EVERYDAY, MISTAKE_GROUPS } from './django-releases.ts'
import { type Customer, canRunShop, openShop } from './django-shop.ts'
import { HOSTS } from './first-release.ts'
import { Site, Traffic } from './site.ts'

/** The default soak of a minute would only add time, because every verdict here comes from the rehearsal before it. */
const SCHEDULE = 'schedule: { canary: { count: 1, soak: 3s } }\n'

describe('Q40 the releases of a Django application', function () {
  this.timeout(900_000)
  let site: Site
  let repository: Repository
  let customers: Customer[]
  const traffic: Traffic[] = []
  let first: string

  before(async function () {
    if (!(await canRunShop())) return this.skip() // lacks: bubblewrap, python3-django or python3-gunicorn
    Object.assign(process.env, { UPSTART_SETTLE: '1s' })
    site = await Site.create()
    repository = new Repository(site.at('shop'))
    customers = await openShop(site)
    await appendFile(site.at('shop/upstart-service.yaml'), SCHEDULE)
    repository.commit('a short soak')
    first = repository.git('rev-parse', 'HEAD')
    for (const customer of customers) traffic.push(new Traffic((step) => customer.order(step), 1000))
  })
  after(async () => {
    delete process.env['UPSTART_SETTLE']
    await stopTraffic().finally(() => site?.close())
  })

  async function stopTraffic(): Promise<void> {
    await Promise.all(traffic.splice(0).map((one) => one[Symbol.asyncDispose]()))
  }

  async function apply({ edits = [], migration }: Change): Promise<void> {
    for (const [file, from, to] of edits) await site.edit(`shop/shop/${file}`, from, to)
    if (migration === undefined) return
    const names = readdirSync(site.at('shop/shop/migrations')).filter((name) => name.startsWith('0'))
    const source = `from django.db import migrations, models
class Migration(migrations.Migration):
    dependencies = [("shop", "${names.sort().at(-1)!.replace('.py', '')}")]
    operations = [${migration}]\n`
    await writeFile(site.at(`shop/shop/migrations/000${names.length + 1}_change.py`), source)
  }

  /** Returns the findings of the rehearsals of the newest version. */
  async function readFindings(): Promise<RehearsalDetails['findings']> {
    const { head } = await site.client.status()
    const all: RehearsalDetails[] = []
    for (const host of HOSTS) all.push(...JSON.parse(await site.upstart(`findings --data ${host} --json`)).rehearsals)
    const { findings, compared } = all.find(({ version }) => version === head.version)!
    assert.match(compared, /^\d+ reads.*, \d+ write.* with the rollback$/)
    return findings
  }

  it('plants each of the ten mistakes, both with strict and by default', () => {
    const planted = MISTAKE_GROUPS.flatMap(({ mistakes }) => mistakes.map(({ name }) => name))
    assert.deepEqual(planted.sort(), Object.keys(MISTAKES).sort())
  })

  for (const isStrict of [true, false])
    for (const { halts: isDamage, mistakes } of MISTAKE_GROUPS) {
      const halts = isStrict || isDamage
      const names = mistakes.map(({ name }) => name).join('; ')
      it(`${halts ? 'halts' : 'reports it'}${isStrict ? ' with strict' : ' by default'} if ${names}`, async () => {
        for (const mistake of mistakes) await apply(mistake)
        if (isStrict) await appendFile(site.at('shop/upstart-service.yaml'), 'strict: true\n')
        repository.commit('a mistake')
        const said = await site.upstart('deploy shop', halts ? 3 : 0)
        const findings = await readFindings()
        for (const { name, finding } of mistakes) {
          const found = findings.find(({ summary }) => finding.test(summary))
          assert.equal(found?.halts, halts, `${name}: ${JSON.stringify(findings)}`)
          assert.ok(said.includes(found!.summary.split(':')[0]!), `${name}: ${said}`)
        }
        const blamed = findings.find(({ id }) => id === 'Shop:no-rollback')?.summary ?? ''
        assert.doesNotMatch(blamed, /GET \/orders\/\*\//, 'a deleted order is missing in both versions')
        repository.git('reset', '--quiet', '--hard', first)
        await site.upstart('undo')
        await site.untilRuns('Shop', (await site.client.status()).head.version)
      })
    }

  for (const [name, { halts = [], reports, ...change }] of Object.entries(EVERYDAY))
    it(`${halts.length > 0 ? 'asks before it installs' : 'installs'} ${name}`, async () => {
      for (const customer of customers) await customer.readAll()
      await apply(change)
      repository.commit(name)
      const questions: string[] = []
      site.ask = async (question: string): Promise<string> => {
        questions.push(question)
        return question.includes('lose data') ? 'lose data' : 'yes'
      }
      const said = await site.upstart('deploy shop')
      const findings = await readFindings()
      const ids = findings.flatMap(({ id, halts }) => (halts ? id!.replace(/^Shop:|@.*/g, '') : []))
      assert.deepEqual(ids, halts, JSON.stringify(findings))
      assert.equal(questions.length > 0, halts.length > 0)
      assert.equal(/^changed: ([^:]*):/m.exec(said)?.[1], reports, said)
      const { head, peers } = await site.client.status()
      assert.deepEqual(
        peers.map(({ objects }) => objects['Shop']!.version),
        [head.version, head.version]
      )
      if (!halts.includes('no-rollback')) return
      await site.until('the old state is kept', ({ peers }) =>
        peers.every(({ previousStates = [] }) => previousStates.some(({ version }) => version === head.version - 1))
      )
      const refusal = await site.upstart('undo', 2)
      const [path] = /previous\/\S+/.exec(refusal) ?? assert.fail(refusal)
      for (const host of HOSTS) assert.equal(globSync(site.at(host, path, 'files/object/shop.db')).length, 1, refusal)
    })

  it('has failed no request, and lost no acknowledged order', async () => {
    await stopTraffic()
    for (const customer of customers) await customer.audit()
  })
})
