import assert from 'node:assert/strict'
import type { Connection } from '../../../../node/cli/connection.ts'
import { checkReleases, findOldHosts } from '../../../../node/cli/fleet/old-hosts.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { Refusal } from '../../../../src/errors.ts'
import { isTooOld, OldStatusRefusal } from '../../../../src/supported-releases.ts'
import { ContextFleet } from '../context-fleet.ts'

let context: ContextFleet

/** @param running the release with which each peer responds. Any other peer cannot be reached. */
function fleetOf(running: Record<string, string>) {
  const connect = async (_: Uint8Array, [name]: readonly string[]) => {
    const status = async () => {
      const release = running[name!]
      if (release === undefined) throw new Refusal('Unreachable', 'no response')
      if (isTooOld(release)) throw new OldStatusRefusal({ name: name!, release })
      return { release }
    }
    return { status, close: async () => undefined } as unknown as Connection
  }
  return { connect, options: { root: context.path('.upstart/root.json') } }
}

const recordOf = (name: string, release: string | null, connected = false) => ({
  peer: name,
  name,
  release,
  connected,
  addresses: [name]
})

const statusOf = (more: object): Status =>
  ({ peer: 'own', name: 'own', release: '0.12.0', peers: [], fleetProblems: [], ...more }) as unknown as Status

describe('the peers that are too old for a new version (SPEC J3)', function () {
  this.timeout(60_000)
  before(async () => {
    context = await ContextFleet.create()
  })
  after(() => context.close())

  it('releases are compared by their numbers', () => {
    const releases = ['0.2.0', '0.9.0+1ddd5fb0', '0.11.0', '0.12.0+a3e1ee82', '0.100.0', '1.0.0', 'unknown', null]
    assert.deepEqual(releases.filter(isTooOld), ['0.2.0', '0.9.0+1ddd5fb0', '0.11.0'])
  })

  it('a record counts only if its peer confirms it, or is connected and out of reach', async () => {
    const peers = [
      recordOf('running', '0.9.0'),
      recordOf('gone', '0.9.0'),
      recordOf('updated', '0.9.0', true),
      recordOf('firewalled', '0.9.0', true),
      recordOf('starting', null, true)
    ]
    const found = await findOldHosts(fleetOf({ running: '0.10.0', updated: '0.12.0' }), statusOf({ peers }))
    assert.deepEqual(Object.fromEntries([...found].map(([peer, { release }]) => [peer, release])), {
      running: '0.10.0',
      firewalled: '0.9.0'
    })
  })

  it('a refusal counts only if the queried peer reports it, because another report may have outlived its peer', async () => {
    const problem = (peer: string, name: string) => ({
      kind: 'old-release',
      subject: { peer },
      facts: { other: name, name }
    })
    const status = statusOf({ fleetProblems: [problem('own', 'web-2'), problem('gone', 'web-3')] })
    assert.deepEqual([...(await findOldHosts(fleetOf({}), status)).values()], [{ name: 'web-2', release: null }])
  })

  it('the refusal names the host, its release and both ways forward', async () => {
    await checkReleases(fleetOf({}), statusOf({}))
    const status = statusOf({ peers: [recordOf('web-2', '0.11.0')] })
    await assert.rejects(checkReleases(fleetOf({ 'web-2': '0.11.0+a02fc1c5' }), status), {
      name: 'PeerTooOld',
      message: /^web-2 runs upstart-peer 0\.11\.0, .*nothing was signed.*0\.12\.0 first.*a3e1ee82.*--full-stop$/
    })
  })
})
