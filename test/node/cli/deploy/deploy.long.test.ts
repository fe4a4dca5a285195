/** `upstart deploy` on a real peer. The tests follow one service through its versions, so each depends on those before it. */

import assert from 'node:assert/strict'
import { existsSync, globSync } from 'node:fs'
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { CallError } from '../../../../src/errors.ts'
import { ContextFleet } from '../context-fleet.ts'
import { inProcess } from '../in-process.ts'

/** No operator command is in transit in these tests, so `deploy` does not have to allow time for one. */
function settleQuickly(): void {
  before(() => Object.assign(process.env, { UPSTART_SETTLE: '1s' }))
  after(() => delete process.env['UPSTART_SETTLE'])
}

describe('upstart deploy', function () {
  this.timeout(600_000)
  settleQuickly()
  let fleet: ContextFleet
  before(async () => {
    fleet = await ContextFleet.create()
    await fleet.start('a')
    await fleet.upstart('roster --group shop')
    await fleet.upstart('init shop --service Cart')
  })
  after(() => fleet.close())

  const head = () => fleet.peers.get('a')!.status().head.version
  /** @returns a function that restores the file */
  async function edit(path: string, from: string | RegExp, to: string): Promise<() => Promise<void>> {
    const before = await readFile(fleet.path(path), 'utf8')
    assert.notEqual(before.replace(from, to), before)
    await writeFile(fleet.path(path), before.replace(from, to))
    return () => writeFile(fleet.path(path), before)
  }

  it('it stops for a second signature, and continues with the file that was signed', async () => {
    await fleet.upstart('keygen anna')
    await fleet.upstart('root rotate --release 2:anna.pub,.upstart/release.pub --sign .upstart/root -o next.json')
    await fleet.upstart('inject next.json')
    const { outcome, next } = await fleet.upstart('deploy shop', 5)
    assert.deepEqual([outcome, head()], ['needs signatures', 0])
    await fleet.upstart(next[0].replace('upstart ', '').replace('KEYFILE', 'anna'))
    assert.equal((await fleet.upstart(next[1].replace('upstart ', ''))).outcome, 'done')
    await fleet.upstart('call Cart put ann apples --at 1')
  })

  it('a repeated command succeeds, but not for sources that were changed since', async () => {
    assert.equal((await fleet.upstart('deploy shop')).outcome, 'done')
    const restore = await edit('shop/v1/cart.ts', /^}/m, '  extra() {}\n}')
    assert.equal((await fleet.upstart('deploy shop', 1)).error.name, 'StaleParent')
    await restore()
  })

  it('it refuses a version that violates its specification, with or without the strict check', async () => {
    await fleet.upstart('init shop --running')
    const restore = await edit(
      'shop/v2/cart.ts',
      /^}/m,
      "  override get(name: string) { return super.get(name) ?? 'none' }\n}"
    )
    assert.equal((await fleet.upstart('deploy shop', 1)).error.name, 'CheckFailed')
    assert.deepEqual([head(), existsSync(fleet.path('shop/v2.upgrade'))], [1, false])
    assert.equal((await fleet.upstart('deploy shop --no-strict', 1)).error.name, 'CheckFailed')
    await restore()
  })

  it('a dry run of a class fetches the parent without storing it, and needs no second signature', async () => {
    await rename(fleet.path('shop/v1.upgrade'), fleet.path('aside'))
    await fleet.upstart('pause')
    const { outcome, services, forecast } = await fleet.upstart('deploy shop --dry-run --effort short')
    await fleet.upstart('resume')
    assert.deepEqual([forecast.state, forecast.remedy[0].steps[0].command.argv[1]], ['needs-operator', 'resume'])
    const [{ kind, members, rehearsal, rollback }] = services
    assert.deepEqual([outcome, kind, rehearsal, rollback], ['dry run', 'class', 'canaries', 'yes'])
    assert.deepEqual([members[0].peers[0].name, members[0].from, members[0].restarts], ['a', 1, true])
    assert.deepEqual([head(), globSync(fleet.path('shop/*.upgrade*'))], [1, []])
    await rename(fleet.path('aside'), fleet.path('shop/v1.upgrade'))
  })

  it('it points out a version number that disagrees with its directory', async () => {
    for (const wrong of [1, 3]) {
      const restore = await edit('shop/v2/upgrade.ts', 'version: 2,', `version: ${wrong},`)
      const { error } = await fleet.upstart('deploy shop', 1)
      await restore()
      assert.equal(error.name, 'StaleParent', error.message)
      assert.match(error.message, /write "version: 2" in the definition in shop\/v2$/)
    }
  })

  it('it refuses a version without a rollback', async () => {
    const restore = await edit('shop/v2/upgrade.ts', 'version: 2,', 'version: 2, replaces: [1],')
    const { error } = await fleet.upstart('deploy shop', 1)
    assert.deepEqual([error.name, head()], ['CheckFailed', 1], error.message)
    assert.equal((await fleet.upstart('deploy shop --no-undo', 5)).outcome, 'needs signatures')
    await restore()
  })

  it('it fetches the parent, and rolls back a version that fails on the peer', async () => {
    await rm(fleet.path('shop/v1.upgrade'))
    // The checks never store this name, so the version fails only on the real state.
    await edit(
      'shop/v2/cart.ts',
      /^}/m,
      "  health() { if (this.get('ann') !== null) throw new Error('no shelves') }\n}"
    )
    const keys = '--sign anna --sign .upstart/release'
    const { outcome, rollback } = await fleet.upstart(`deploy shop --undo-on-failure ${keys}`, 3)
    assert.deepEqual([outcome, rollback.version], ['undone', 3])
    assert.equal((await fleet.upstart('call Cart get ann --at 1')).result, 'apples')
    assert.equal((await fleet.upstart(`deploy shop --undo-on-failure ${keys}`, 4)).outcome, 'aborted')
    assert.equal(head(), 3)
  })

  it('it deploys the corrected version after the rollback', async () => {
    await fleet.upstart('init shop --again 2')
    await edit('shop/v4/cart.ts', /^ {2}health.*\n/m, '')
    const { code, out, error } = await inProcess(
      fleet.directory,
      'deploy shop --sign anna --sign .upstart/release'.split(' '),
      'upstart'
    )
    const lines = `${error}${out}`.trimEnd().split('\n')
    assert.deepEqual([code, lines.length <= 10, lines.at(-1)], [0, true, 'version 4 runs on 1 of 1 peer'], `${lines}`)
    assert.match(out, /^checked: [\d,]+ responses of Cart/m)
    assert.equal((await fleet.upstart('call Cart get ann --at 4')).result, 'apples')
  })
})

describe('upstart deploy --undo-on-failure, when calls fail after the commit', function () {
  this.timeout(600_000)
  settleQuickly()
  let fleet: ContextFleet
  before(async () => {
    fleet = await ContextFleet.create()
  })
  after(() => fleet.close())

  it('it rolls back a version that the halt blames, and the second peer never runs it', async () => {
    const peers = [await fleet.start('a'), await fleet.start('b')]
    await fleet.untilAllKnow(2)
    for (const line of ['roster --group shop', 'init shop --service Cart', 'deploy shop', 'init shop --running'])
      await fleet.upstart(line)
    const source = fleet.path('shop/v2/cart.ts')
    const faulty =
      "  override get(name: string) { if (name === 'real customer') throw new Error('no shelves'); return super.get(name) }\n}"
    await writeFile(source, (await readFile(source, 'utf8')).replace(/^}/m, faulty))
    let isCalling = true
    const served = new Set<string>()
    const load = peers.map(async (peer) => {
      for (; isCalling; await delay(100)) {
        const version = peer.status().objects.Cart!.version
        served.add(`${peer.id} ${version}`)
        const call = { class: 'Cart', version, method: 'get', args: ['real customer'], to: { peer: peer.id } }
        await peer.call(call).catch((error: unknown) => assert.ok(error instanceof CallError))
      }
    })
    try {
      assert.equal((await fleet.upstart('deploy shop --undo-on-failure --for 5m', 3)).outcome, 'undone')
    } finally {
      isCalling = false
      await Promise.all(load)
    }
    assert.equal([...served].filter((one) => one.endsWith(' 2')).length, 1)
    assert.deepEqual(
      peers.map((peer) => peer.status().objects.Cart!.version),
      [3, 3]
    )
  })
})

describe('upstart deploy, with a server whose recipe forbids the rollback', function () {
  this.timeout(600_000)
  let fleet: ContextFleet
  before(async () => {
    fleet = await ContextFleet.create()
  })
  after(() => fleet.close())

  async function write(version: number, more = ''): Promise<void> {
    const server = `server: { command: ['sleep', '600'], ready: 'true', minReady: '0s' }`
    const upgrade = `{ version: ${version}, description: 'db', classes: { Db: { ${server}, ${more} } } }`
    await mkdir(fleet.path(`db/v${version}`), { recursive: true })
    await writeFile(
      fleet.path(`db/v${version}/upgrade.ts`),
      `import { defineUpgrade } from 'upstart-peer'\nexport default defineUpgrade(${upgrade})\n`
    )
  }

  it("undo: 'never' needs no --no-undo, and contradicts --undo-on-failure", async () => {
    // An embedded peer cannot run servers, so the commands time out once they have injected the version.
    const peer = await fleet.start('a')
    await write(1)
    await fleet.upstart('deploy db --for 1ms', 6)
    await write(2, "undo: 'never'")
    assert.equal((await fleet.upstart('deploy db --undo-on-failure', 2)).error.name, 'Usage')
    await fleet.upstart('deploy db --for 1ms', 6)
    assert.equal(peer.status().head.version, 2)
    // The same sources are recognized, or else the command would exit with 1.
    await fleet.upstart('deploy db --for 1ms', 6)
  })
})
