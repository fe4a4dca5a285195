/** A good release that is in the way of the next one: what the status advises, and what `deploy` offers (SPEC C61). */

import assert from 'node:assert/strict'
import { offerCorrection } from '../../../../node/cli/deploy/release/correction-offer.ts'
import { leaveVersion } from '../../../../node/peer/status/remedies/version-remedies.ts'
import type { LoggedUpgrade, Status } from '../../../../node/peer/status/report/status.ts'
import { formatRemedy } from '../../../../src/remedy.ts'
import { assessed, FakeFleet } from '../fake-fleet.ts'

const WELL = { calls: 500, failed: 0 }
const FAILING = { calls: 50, failed: 50 }

/** Release 2 is good and fails on the first host. Its guard holds the second host back, which may fail too. */
function halted({ isOutage = false, migrates = false }): Status {
  const { status } = new FakeFleet()
  const release = { ...status.log[0]!, fromServiceFile: true, application: 'release', standing: 'good' } as const
  const head = { version: 2, hash: 'b'.repeat(64) }
  const run = { id: 'a', object: 'IntSet', version: 2, peer: status.peer, state: 'succeeded' } as const
  const peers = status.peers.map((one, at) => {
    const version = 2 - at
    const figures = at === 0 || isOutage ? ({ recent: FAILING, hadWorked: true } as const) : { recent: WELL }
    const record = { ...one.objects['IntSet']!, version, target: 0, phase: 'idle' as const, reason: '' }
    return {
      ...one,
      objects: { IntSet: record },
      traffic: { IntSet: { version, served: 500, perSecond: 5, ...figures } }
    }
  })
  const cause = isOutage ? 'shared-errors' : 'errors'
  const halt = { object: 'IntSet', version: 2, cause, blamesVersion: false, text: '', waiting: 1 } as const
  const log = [release, { ...release, ...head, ...(migrates && { migrateOnce: run }) }]
  return assessed({ ...status, head, log, peers, pauses: [], halts: [{ ...halt, peers: [status.peer] }] })
}

const adviceOf = ({ concerns }: Status): string => concerns!.find(({ version }) => version === 2)!.fix

async function deploy(status: Status, migrateOnce: string | undefined, answer: string | undefined) {
  const warnings: string[] = []
  const fleet = { status, chain: [], rivals: [], firstFaulty: undefined as number | undefined }
  const steps = { terminal: { ask: async () => answer } } as never
  const service = { settings: { name: 'IntSet', migrateOnce } } as never
  const { firstFaulty } = await offerCorrection(steps, service, fleet, { warn: (text) => warnings.push(text) })
  return [firstFaulty, warnings.map((text) => /"(upstart .*?)"/.exec(text)?.[1]).join()]
}

describe('a good release that fails', () => {
  it('C61: is aborted for its correction if it is the suspect', async () => {
    const status = halted({})
    assert.match(adviceOf(status), /^stop version 2: upstart abort 2; then correct it.*upstart deploy.*upstart undo/)
    assert.deepEqual(await deploy(status, undefined, undefined), [undefined, 'upstart abort 2'])
    assert.deepEqual(await deploy(status, undefined, 'yes'), [2, ''])
    assert.deepEqual(await deploy(status, undefined, 'no'), [undefined, ''])
  })

  it('C61: stays during an outage, unless the next migration would wait for the hosts behind its guard', async () => {
    const status = halted({ isOutage: true })
    assert.doesNotMatch(adviceOf(status), /abort|correct/)
    assert.deepEqual(await deploy(status, undefined, 'yes'), [undefined, ''])
    assert.deepEqual(await deploy(status, 'migrate', 'yes'), [2, ''])
    const advice = adviceOf(halted({ isOutage: true, migrates: true }))
    assert.match(advice, /^check what its hosts share.*upstart abort 2; then correct it/)
  })

  it('C61: is followed by a release whose migration does not wait for a host that cannot install it', () => {
    const advise = (migrates: boolean, missed: boolean): string => {
      const { peers, ...status } = halted({ migrates })
      const [first, second] = peers.map((one) => ({ ...one, traffic: {} }))
      const record = { ...second!.objects['IntSet']!, failed: [{ version: 2, reason: 'no such column' }] }
      const failing = { ...second!, name: 'web-2', missed, objects: { IntSet: record } }
      return formatRemedy(leaveVersion({ ...status, halts: [], health: [], peers: [first!, failing] }, 2, null))
    }
    assert.match(advise(true, false), /^if the code has to change, deploy .*: upstart deploy --migrate-without web-2$/)
    for (const advice of [advise(false, false), advise(true, true)])
      assert.equal(advice, 'if the code has to change, deploy the next release: upstart deploy')
  })

  it('C61: is in the way of the next migration behind a rollback too, and so is a halted release on trial', async () => {
    for (const standing of ['good', 'on trial'] as const) {
      const status = halted({ isOutage: true, migrates: true })
      const [first, release] = status.log as [LoggedUpgrade, LoggedUpgrade]
      const later = (version: number) => ({ ...first, version, hash: `${version}`.repeat(64) })
      const undone = { ...later(3), migrateOnce: release.migrateOnce, standing: 'withdrawn' } as const
      const rollback = { ...later(4), application: 'rollback', restores: 2, standing: 'on trial' } as const
      const log = [first, { ...release, standing }, undone, rollback]
      assert.match(formatRemedy(leaveVersion({ ...status, log }, 2, null)), /upstart abort 2; then correct it/)
      assert.deepEqual(await deploy({ ...status, log }, 'migrate', 'yes'), [2, ''])
      assert.deepEqual(await deploy({ ...status, log }, undefined, 'yes'), [undefined, ''])
    }
  })
})
