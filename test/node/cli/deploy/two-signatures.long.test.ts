/** Runs the commands that sign in a fleet whose second root keeps the first keys, and requires two signatures in each role (SPEC T14). */

import assert from 'node:assert/strict'
import type { RunningPeer } from '../../../../node/index.ts'
import { formatCommand, type Remedy } from '../../../../src/remedy.ts'
import { until } from '../../../harness/fleet.ts'
import { ContextFleet } from '../context-fleet.ts'

describe('a rotated root that requires two signatures', function () {
  this.timeout(180_000)
  let fleet: ContextFleet
  let peer: RunningPeer
  const upstart = (line: string, code = 0) => fleet.upstart(line, code)
  /** Runs the commands that an earlier command has printed, with Anna's key. */
  async function follow(commands: string[]) {
    assert.equal(commands.length, 2)
    for (const one of commands) await upstart(one.replace(/^upstart /, '').replace('KEYFILE', '.upstart/anna'))
  }
  async function runWithSecondSigner(line: string) {
    const { error } = await upstart(line, 1)
    assert.equal(error.name, 'UnderThreshold', line)
    assert.match(error.message, /1 of the 2 signatures/)
    await follow(
      (error.remedy as Remedy).flatMap(({ steps }) => steps.flatMap(({ command }) => command ?? [])).map(formatCommand)
    )
  }

  before(async () => {
    fleet = await ContextFleet.create()
    peer = await fleet.start('a')
    await fleet.start('b')
    await fleet.untilAllKnow(2)
    await upstart('roster --group shop')
    await upstart('init cart')
    await upstart('pack cart/v1 --no-check --sign .upstart/release -o v1.upgrade')
    await upstart('inject v1.upgrade')
    await upstart('wait 1 --interval 100ms')
    for (const name of ['anna', 'guest']) await upstart(`keygen .upstart/${name}`)
    const both = (key: string) => `2:.upstart/${key}.pub,.upstart/anna.pub`
    await upstart(
      `root rotate --release ${both('release')} --operator ${both('operator')} --vouch --sign .upstart/root -o next.json`
    )
    await upstart('inject next.json')
  })
  after(() => fleet.close())

  it('T14: inject and undo ask for the second signature of an upgrade', async () => {
    await upstart('init cart --running')
    await upstart('pack cart/v2 --parent v1.upgrade --no-check --sign .upstart/release -o v2.upgrade')
    assert.equal((await upstart('inject v2.upgrade', 1)).error.name, 'UnderThreshold')
    await follow(['sign v2.upgrade --key KEYFILE', 'inject v2.upgrade'])
    for (const line of ['hasten 2', 'approve 2']) await runWithSecondSigner(line)
    const { injected, path } = await upstart('rollback')
    assert.equal(injected, false)
    await follow([`sign ${path} --key KEYFILE`, `inject ${path}`])
    assert.equal(peer.status().log.length, 3)
  })

  it('T14: each operator command writes a file for the second signer, and takes effect with that signature', async () => {
    for (const line of ['pause', 'hold b']) await runWithSecondSigner(line)
    assert.equal(peer.status().pauses.length, 2)
    for (const line of ['unhold b', 'resume', 'abort 3', 'roster --group other --members a'])
      await runWithSecondSigner(line)
    await until('nothing is paused', () => peer.status().pauses.length === 0)
    assert.equal(peer.status().rosters.length, 2)
  })

  it('T14: admit, renew and revoke ask for the second admission key', async () => {
    const first = '--sign .upstart/operator'
    const second = '--sign .upstart/anna'
    const rotate = async (threshold: number) => {
      const admission = `--admission ${threshold}:.upstart/operator.pub,.upstart/anna.pub`
      await upstart(`root rotate ${admission} --sign .upstart/root -o admission-${threshold}.json`)
      await upstart(`inject admission-${threshold}.json`)
    }
    // Tickets must have both signatures before the threshold rises (SPEC A10).
    await rotate(1)
    await upstart(`renew ${first} ${second}`)
    await rotate(2)
    assert.equal((await upstart('renew', 1)).error.name, 'UnderThreshold')
    const { signatures, threshold } = await upstart('admit .upstart/guest.pub --watch -o guest.ticket')
    assert.deepEqual([signatures, threshold], [1, 2])
    await upstart('sign guest.ticket --key .upstart/anna')
    const asGuest = 'status --ticket guest.ticket --identity .upstart/guest'
    await upstart(asGuest)
    await runWithSecondSigner('revoke .upstart/guest.pub')
    await fleet.stop('b')
    assert.equal((await upstart(asGuest, 1)).error.name, 'NotAdmitted')
  })
})
