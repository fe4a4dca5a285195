/** Tests the ways on from a version in the states that the table of states does not reach. */
import assert from 'node:assert/strict'
import { leaveVersion } from '../../../../../node/peer/status/remedies/version-remedies.ts'
import type { LoggedUpgrade } from '../../../../../node/peer/status/report/status.ts'
import { FakeFleet } from '../../../cli/fake-fleet.ts'

const listWays = (...later: Partial<LoggedUpgrade>[]): string[] => listWaysFor([{ group: null, crashes: 0 }], later)

/** Returns the commands of each way on from version 2, for peers that run that version of IntSet. */
function listWaysFor(members: { group: string | null; crashes: number }[], later: Partial<LoggedUpgrade>[]): string[] {
  const { status } = new FakeFleet()
  const [first] = status.log
  status.log.push(
    ...later.map((one, at) => ({ ...first!, version: at + 2, hash: `h${at + 2}`, rollback: true, ...one }))
  )
  const [peer] = status.peers
  const record = { ...peer!.objects['IntSet']!, version: 2 }
  status.peers = members.map(({ group, crashes }) => ({ ...peer!, group, objects: { IntSet: { ...record, crashes } } }))
  return leaveVersion(status, 2, null).map(({ steps }) =>
    steps.map(({ command }) => command!.argv.slice(1).join(' ')).join('; ')
  )
}

const server = (undo: 'never' | 'while-mixed' | null, downgradeTo: number | null = null) => ({
  servers: [{ object: 'IntSet', ports: [], finish: false, undo, downgradeTo }]
})
const ROLLBACK = { replaces: ['h2'], rollback: false }

describe('the ways on from a faulty version', () => {
  it('include no rollback that the members of a cluster would refuse', () => {
    for (const second of [server('never'), server('while-mixed'), { ...server(null), ordered: ['finish' as const] }])
      assert.deepEqual(listWays(second), ['abort 2; init --running; deploy'])
  })

  it('generate nothing for a release from a service file, unless another service has to be replaced too', () => {
    const release = { fromServiceFile: true, application: 'release' } as const
    assert.deepEqual(listWays(release), ['deploy', 'undo'])
    assert.deepEqual(listWays({ ...release, aborted: true }), ['deploy', 'undo'])
    assert.deepEqual(listWays({ ...release, rollback: false }), ['deploy'])
    assert.deepEqual(listWays(release, release), ['wait 3'])
    assert.deepEqual(listWays({ ...release, aborted: true }, { ...ROLLBACK, application: 'rollback', aborted: true }), [
      'deploy'
    ])
    const other = { classes: [{ name: 'Db', object: 'Db', calls: {} }] }
    assert.deepEqual(listWays({ ...release, aborted: true }, other), ['deploy --service IntSet', 'undo --to 1'])
  })

  it('offer the rollback of a release only if its fault may reach clients', () => {
    const { status } = new FakeFleet()
    status.log.push({ ...status.log[0]!, version: 2, hash: 'h2', rollback: true, fromServiceFile: true })
    const [peer] = status.peers
    const listActions = (...records: object[]): string[] => {
      status.peers = records.map((one) => ({ ...peer!, objects: { IntSet: { ...peer!.objects['IntSet']!, ...one } } }))
      return leaveVersion(status, 2, null).map(({ action }) => action)
    }
    const failed = { version: 1, phase: 'idle', failed: [{ version: 2, reason: 'no such column' }] }
    assert.deepEqual([listActions({ version: 1 }), listActions(failed, { version: 2 })], [['replace'], ['replace']])
    status.halts = [{ object: 'IntSet', version: 2 }] as never
    assert.deepEqual(listActions(failed, { version: 2 }), ['replace', 'roll-back'])
  })

  it('generate the replacement of a version with several services, even if that version has replaced a release', () => {
    const classes = ['IntSet', 'Db'].map((name) => ({ name, object: name, calls: {} }))
    const ways = listWays({ fromServiceFile: true, aborted: true }, { ...ROLLBACK, classes, aborted: true })
    assert.match(ways.at(-1)!, /^init --running; deploy/)
  })

  it('wait for a rollback only if it can arrive', () => {
    assert.deepEqual(listWays({ aborted: true }, ROLLBACK), ['wait 3'])
    assert.deepEqual(listWays({ aborted: true }, { ...ROLLBACK, aborted: true }), ['init --running; deploy'])
    const refused = listWays({ ...server('while-mixed'), aborted: true }, { ...ROLLBACK, ...server(null, 1) })
    assert.deepEqual(refused, ['abort 3; init --running; deploy'])
  })

  it('do not wait for a later release that is halted or faulty', () => {
    const { status } = new FakeFleet()
    const release = { ...status.log[0]!, rollback: true, fromServiceFile: true as const }
    status.log.push({ ...release, version: 2, hash: 'h2' }, { ...release, version: 3, hash: 'h3' })
    const adviseFirst = (): string => leaveVersion(status, 2, null)[0]!.action
    assert.equal(adviseFirst(), 'wait')
    status.halts = [{ object: 'IntSet', version: 3 }] as never
    assert.equal(adviseFirst(), 'replace')
    status.halts = []
    status.log[2]!.standing = 'faulty'
    assert.equal(adviseFirst(), 'replace')
  })

  it('include no ordinary version if two members of a group keep crashing, because neither would get a permit', () => {
    const other = { classes: [{ name: 'Db', object: 'Db', calls: {} }] }
    const crashingIn = (...groups: (string | null)[]) => groups.map((group) => ({ group, crashes: 9 }))
    const firstSteps = listWaysFor(crashingIn('a', 'a'), [{}, other]).map((way) => way.split(';')[0])
    assert.deepEqual(firstSteps, ['abort 2', 'abort 2'])
    for (const members of [crashingIn('a', 'b'), crashingIn(null, null)])
      assert.deepEqual(listWaysFor(members, [{}, other]), listWays({}, other))
  })

  it('abort no version of another service if all peers have installed the faulty one', () => {
    const other = { classes: [{ name: 'Db', object: 'Db', calls: {} }] }
    assert.deepEqual(listWays({}, other), [
      'undo IntSet --append',
      'init --running --service IntSet; deploy --service IntSet'
    ])
  })
})
