/**
 * Bad releases in a row on two real hosts, next to a peer of the previous release that finally becomes a host too (SPEC S69, S70, L50). Each
 * test depends on those before it.
 */

import assert from 'node:assert/strict'
import { NO_SANDBOX, until } from '../../../../harness/fleet.ts'
import { previousDaemon } from '../../../../harness/frozen-release.ts'
import { type Till, TillFleet } from '../../../../harness/till-fleet.ts'

const BOUND_MS = 300_000
const LABELLED = 'hosts: { label: role=till }'
const CANARY = 'schedule: { canary: { count: 1, soak: 2s } }\nrehearse: none'
const GOOD = `${LABELLED}\n${CANARY}`
const BAD = `${GOOD}\nsmokeTest: exit 1`
const MIGRATING = `${GOOD}\ndatabase: none\nmigrateOnce: echo migrated`

/** This release fails to start on a host that has sold anything. */
const FRAGILE = `if (require('node:fs').existsSync('sales.txt')) process.exit(1)
require('node:http').createServer((_, response) => response.end('8')).listen(process.env.PORT)
`

describe('the first host of a release on real peers', function () {
  this.timeout(900_000)
  this.bail(true)
  let fleet: TillFleet
  let office: Till
  let hosts: [Till, Till]
  let broken: Till
  let sound: Till

  before(async () => {
    fleet = new TillFleet()
    const flags = ['office', 'till', 'till'].map((role) => [...NO_SANDBOX, '--label', `role=${role}`])
    await fleet.start(flags, { UPSTART_TEST_SPEED: '5' }, [previousDaemon()])
    office = fleet.tills[0]!
    hosts = fleet.tills.slice(1) as [Till, Till]
    ;[broken, sound] = hosts
  })
  after(async () => {
    await fleet.close()
  })

  async function sign(expected: 'succeeds' | 'fails', ...args: string[]): Promise<string> {
    const { code, out, error } = await fleet.signAt([hosts[0]], ...args)
    assert.equal(code === 0 ? 'succeeds' : 'fails', expected, error + out)
    return error + out
  }
  const readStatus = () => fleet.status([hosts[0]])

  /** Waits until the status advises a command with a flag, and returns the commands of that option. */
  async function awaitAdvice(flag: string): Promise<string[][]> {
    const read = async (): Promise<string[][] | undefined> =>
      (await readStatus())
        .fleetProblems!.flatMap(({ remedy }) => remedy!)
        .map(({ steps }) => steps.flatMap(({ command }) => (command === null ? [] : [command.argv.slice(1)])))
        .find((commands) => commands.flat().includes(flag))
    await until(`the status advises ${flag}`, async () => (await read()) !== undefined, BOUND_MS)
    return (await read())!
  }

  it('S69: three bad releases in a row break one host', async () => {
    fleet.commit(1, GOOD)
    await sign('succeeds', 'deploy')
    fleet.commit(2, BAD)
    await sign('fails', 'deploy')
    ;[broken, sound] = (await fleet.serves(hosts[0], 2)) ? hosts : [hosts[1], hosts[0]]
    for (const release of [3, 4]) {
      fleet.commit(release, BAD)
      assert.match(await sign('fails', 'deploy'), new RegExp(`the roll-out begins on ${broken.name} `))
      assert.deepEqual([await fleet.serves(broken, release), await fleet.serves(sound, 1)], [true, true])
    }
  })

  it('S69: the advice tries the same contents on the other host', async () => {
    assert.deepEqual(await awaitAdvice('--canary'), [['deploy', '--canary', sound.name]])
    const printed = await sign('fails', 'deploy', '--canary', sound.name)
    assert.match(printed, /^warning: this release has the same contents as version 4, which has failed$/m)
    assert.ok(await fleet.serves(sound, 4))
    assert.deepEqual((await readStatus()).log[4]!.firstHosts, [sound.daemon.peer, broken.daemon.peer])
  })

  it('S70: a correction passes over the held host, which follows when its hold ends', async () => {
    await sign('succeeds', 'hold', sound.name)
    fleet.commit(6, GOOD)
    await sign('fails', 'deploy')
    await fleet.untilServes(broken, 6)
    await sign('succeeds', 'unhold', sound.name)
    await fleet.untilServes(sound, 6)
  })

  it('L50: the advice keeps the migration if a host cannot install a good release', async () => {
    fleet.commit(7, MIGRATING)
    await sign('succeeds', 'deploy')
    await fleet.sell(broken)
    fleet.commitFiles(8, { 'server.cjs': FRAGILE })
    await sign('fails', 'deploy', '--canary', sound.name)
    const [deploy] = await awaitAdvice('--migrate-without')
    assert.deepEqual(deploy, ['deploy', '--migrate-without', broken.name])
    fleet.commit(9, MIGRATING)
    const printed = await sign('fails', 'deploy', '--for', '10s')
    assert.match(
      printed,
      /^warning: "migrateOnce" will wait until version 8 has reached .*\n +fix: .*\n.*\n.*hasten 9$/m
    )
    assert.equal(printed.match(/--migrate-without/g)!.length, 1, printed)
    await sign('succeeds', ...deploy!)
    for (const till of hosts) await fleet.untilServes(till, 9)
    const { migrateOnce, firstHosts } = (await readStatus()).log.at(-1)!
    assert.deepEqual(
      [migrateOnce!.state, firstHosts, await fleet.listLost(broken)],
      ['succeeded', [sound.daemon.peer], []]
    )
  })

  it('S69: the peer of the previous upstart-peer has stored all of those releases, and follows once it is a host', async () => {
    fleet.commit(10, BAD)
    await sign('fails', 'deploy')
    const { log, objects } = await fleet.status([office])
    assert.deepEqual([log.length, objects['Till']?.version ?? 0], [(await readStatus()).head.version, 0])
    fleet.commit(11, `hosts: each\n${CANARY}`)
    await sign('succeeds', 'deploy')
    for (const till of fleet.tills) await fleet.untilServes(till, 11)
  })
})
