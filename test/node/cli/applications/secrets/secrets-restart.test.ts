import assert from 'node:assert/strict'
import { SecretsRestarts } from '../../../../../node/cli/applications/secrets/secrets-restart.ts'
import { Steps } from '../../../../../node/cli/fleet/steps.ts'
import { Refusal } from '../../../../../src/errors.ts'
import { describePeer } from '../../fake-fleet.ts'

it('C68: a lost response does not keep a host from its restart', async () => {
  const status = { peers: [{ ...describePeer('a'), peer: 'a', faults: [] }] }
  const lost = new Refusal('Unreachable', 'the connection has timed out')
  const responses = [lost, status, lost, status]
  const steps = Object.assign(new Steps({} as any, { for: 60_000 } as any), {
    statusAt: async () => responses.shift(),
    report: () => undefined
  })
  const plan = { history: { object: 'Shop' }, wanted: { file: 'shop.env' } }
  // The restart ends right after the wait, because no version on this host reads the file.
  const restarts = Object.assign(new SecretsRestarts(steps as any, plan as any), { readsFile: () => false })
  const host = { listed: { address: '/ip4/127.0.0.1/tcp/1/p2p/a' } }
  assert.deepEqual(await restarts.restart(host as any, 'new secrets'), { outcome: 'written' })
})
