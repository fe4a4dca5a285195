import assert from 'node:assert/strict'
import { assertNothingLost, assertRelease, exportAll } from './operator.ts'
import { abortWrongHook, adoptUnderLoad, rollOutUnderFaults, siteOfSuite, tidyWithoutAlarm } from './story.ts'
import { ETCD, etcdctl } from './systems.ts'

describe('examples/etcd: three members lose no acknowledged write', function () {
  this.timeout(900_000)
  const site = siteOfSuite(ETCD)

  it('when they are adopted', async () => {
    await adoptUnderLoad(site())
    await assertRelease(site(), /^3\.3\./)
  })

  it('when a member replaces its database by a defragmented one', () =>
    tidyWithoutAlarm(site(), (member) => etcdctl(member, site(), 'defrag')))

  it('when a version with a wrong hook halts at the first member, and is aborted', async () => {
    // The hook passes its trial, because it works with the old release.
    const typo = `{ server: { ...server, ready: server.ready + ' && curl -sS http://127.0.0.1:12379/version | grep etcdserver...3.3' },`
    const first = await abortWrongHook(site(), (text) => text.replace('{ server,', typo))
    assert.match(await ETCD.release(first, site()), /^3\.4\./)
  })

  it('when that version is undone while the cluster is mixed', async () => {
    await site().undo()
    await site().allRun(3)
    await assertRelease(site(), /^3\.3\./)
    await assertNothingLost(site())
  })

  it('when the network splits during the upgrade, and a peer is killed at each step', async () => {
    // Warming can finish within milliseconds. A delayed kill would then hit the drain, which is not repeated after a restart.
    const steps = { warm: 0, drain: 5, transform: 0, prove: 0, serve: 0, start: 500 }
    await rollOutUnderFaults(site(), await site().pack('v2', 4), 4, steps)
    await assertRelease(site(), /^3\.4\./)
  })

  it('when they are exported, after an undo has been refused', async () => {
    await assert.rejects(site().undo(), /cannot be undone/)
    await exportAll(site())
    await assertRelease(site(), /^3\.4\./)
    await assertNothingLost(site())
  })
})
