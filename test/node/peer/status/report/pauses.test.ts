/** The pauses in the status of a fleet with a long history. */
import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { manual } from '../../../../../src/schedule/dsl.ts'
import { testFleet } from '../../../../src/upgrade/fleet.ts'
import { CoreConnection } from '../../../cli/core-connection.ts'

const HELD = { schedule: { when: manual(), constraints: [] } }

/** The peer has installed all versions but the last two. The last one is aborted. */
function fleetWithAbort(versions: number) {
  const core = new CoreConnection(testFleet())
  const hashes = Array.from({ length: versions }, (_, at) => core.upgrade(at < versions - 2 ? {} : HELD))
  const say = (what: 'pause' | 'abort', target: string | null) =>
    core.inject('statement', core.statement({ what, target }))
  say('abort', hashes.at(-1)!)
  return { core, hashes, say }
}

describe('the pauses in a status', () => {
  it('are those of the fleet and of the versions that may still be installed', () => {
    const { core, hashes, say } = fleetWithAbort(3)
    for (const target of [hashes[1]!, hashes[2]!, null]) say('pause', target)
    assert.deepEqual(
      core.status().pauses.map(({ target }) => target),
      [null, hashes[1]]
    )
  })

  it('do not make a status quadratic in the number of versions after an abort', () => {
    const countLookups = (versions: number): number => {
      const { core } = fleetWithAbort(versions)
      const get = mock.method(core.peer.queries.log, 'get')
      core.status()
      return get.mock.callCount()
    }
    const few = countLookups(10)
    const many = countLookups(30)
    assert.ok(many <= 4 * few, `${few} lookups for 10 versions, and ${many} for 30`)
  })
})
