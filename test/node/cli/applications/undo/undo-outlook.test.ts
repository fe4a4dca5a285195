/** SPEC Y32 and Q40: what `undo` knows about each host before it sends the rollback of a release. */
import assert from 'node:assert/strict'
import {
  describeStayingHosts,
  describeUnrehearsed,
  listDataRisks,
  listSchemaChanges,
  objectToUnattended,
  predictUndo,
  type UndoneRelease
} from '../../../../../node/cli/applications/undo/undo-outlook.ts'
import { decideUndo } from '../../../../../node/cli/applications/undo/undo-target.ts'
import type { LoggedUpgrade, Status } from '../../../../../node/peer/status/report/status.ts'
import type { MigrationHistory } from '../../../../../src/upgrade/application/migration-history.ts'
import type { ClassUpgrade } from '../../../../../src/upgrade/manifest.ts'
import { encodeModule } from '../../../../../src/upgrade/module-names.ts'
import { FakeFleet } from '../../fake-fleet.ts'

const NAME = 'IntSet'

interface Host {
  runs: number
  /** @default the host publishes none */
  history?: Partial<MigrationHistory>
  phase?: string
  missed?: boolean
  rehearsal?: object
}

/** Version 1 is the last good one. */
function statusOf(newest: number, hosts: Host[], logged: Partial<LoggedUpgrade> = {}): Status {
  const { status } = new FakeFleet()
  const [first] = status.log
  const [peer] = status.peers
  const log = Array.from({ length: newest }, (_, at) => ({
    ...first!,
    version: at + 1,
    hash: `h${at + 1}`,
    application: 'release' as const,
    release: { stage: 'cleared' as const }
  }))
  Object.assign(log.at(-1)!, logged)
  const peers = hosts.map(({ runs, history, phase = 'idle', missed = false, rehearsal }, at) => ({
    ...peer!,
    name: `web-${at + 1}`,
    missed,
    objects: { [NAME]: { ...peer!.objects[NAME]!, version: runs, phase } },
    ...(history && { migrations: { [NAME]: { version: runs, changed: [], unchanged: [], ...history } } }),
    ...(rehearsal && { rehearsals: { [NAME]: { scope: 'all', findings: [], notes: [], skipped: [], ...rehearsal } } })
  }))
  return { ...status, log, peers: peers as Status['peers'], tally: { ...status.tally, by: 'records' } } as Status
}

function predict(
  newest: number,
  hosts: Host[],
  role: 'revert' | 'restore' = 'revert',
  facts: Partial<UndoneRelease> = {}
) {
  const status = statusOf(newest, hosts)
  const object = encodeModule(NAME, { role: 'program', repeats: 1 }).slice(2)
  const transform = encodeModule(NAME, { role }).slice(2)
  const schedule: ClassUpgrade['schedule'] = { when: { kind: 'immediately' }, constraints: [] }
  const rollback = { from: NAME, to: NAME, object, transform, past: null, future: null, schedule } as ClassUpgrade
  const undone = { ...status.log.at(-1)!, ...facts }
  const outlook = predictUndo(status, undone, rollback)
  const objection = objectToUnattended(status, undone, outlook)?.message
  return { outlook, objection, warnings: describeStayingHosts(outlook, newest) }
}

const MIGRATED: Host = { runs: 2, history: { changed: [[1, 2]] } }
const UNCHANGED: Host = { runs: 2, history: { unchanged: [[1, 2]] } }
const NEW: Host = { runs: 2, history: { changed: [[0, 2]] } }

describe('Y32 the outlook of a rollback', () => {
  it('warns if the old code would start on migrated data, and no rehearsal has shown that it can', () => {
    const warn = (hosts: Host[], hasData = true) =>
      describeUnrehearsed(predict(2, hosts, 'restore', { hasData }).outlook, 2)
    const rehearsed = (result: object): Host => ({
      ...MIGRATED,
      rehearsal: { version: 2, isReversible: false, ...result }
    })
    assert.match(
      warn([{ runs: 1 }, MIGRATED])!,
      /^version 2 has migrated the data on web-2\b.*, and no host reports a rehearsal/
    )
    assert.match(warn([rehearsed({})])!, /has migrated .* that its rehearsal has completed the rollback/)
    assert.match(warn([rehearsed({ version: 1, hasRolledBack: true })])!, /no host reports a rehearsal/)
    // The application may have migrated when it started.
    assert.match(warn([UNCHANGED])!, /^version 2 may have migrated the data on web-1/)
    for (const result of [{ hasRolledBack: true }, { isReversible: true }])
      assert.equal(warn([MIGRATED, rehearsed(result)]), undefined)
    assert.equal(warn([{ runs: 1 }]), undefined)
    assert.equal(warn([UNCHANGED], false), undefined)
    assert.equal(predict(2, [MIGRATED], 'restore').objection, undefined)
    assert.deepEqual(
      predict(2, [NEW, MIGRATED]).outlook.unrehearsed?.peers.map(({ name }) => name),
      ['web-2']
    )
  })

  it('Q47: repeats a change of the schema, as a risk only for a shared database', () => {
    const list = (result: object, role: 'revert' | 'restore' = 'restore') => {
      const hosts = [
        { ...MIGRATED, rehearsal: { version: 2, hasRolledBack: true, schemaChange: 'no phone', ...result } }
      ]
      const status = statusOf(2, hosts)
      const known = [status, status.log.at(-1)!, predict(2, hosts, role).outlook] as const
      return [listSchemaChanges(...known, 'data'), listDataRisks(...known)]
    }
    const found = ['the rehearsal of version 2 found: no phone']
    assert.deepEqual(list({}), [found, []])
    assert.deepEqual(list({ hasDatabase: true }), [[], found])
    assert.deepEqual(list({}, 'revert'), [[], []])
    assert.deepEqual(list({ version: 1 })[0], [])
  })

  it('needs an operator if a host may have dropped data of the old code', () => {
    const objectionFor = (host: Host) =>
      predict(2, [{ runs: 1 }, host], 'restore', { droppedData: ['uploads'] }).objection
    for (const host of [UNCHANGED, { runs: 1, missed: true }, { runs: 1, phase: 'transforming' }])
      assert.match(objectionFor(host)!, /without its files in uploads.*upstart undo IntSet$/)
    assert.equal(objectionFor({ runs: 1 }), undefined)
  })

  it('names the hosts that keep the release, because "revert" might reverse more than that release', () => {
    const { outlook, warnings } = predict(2, [MIGRATED, NEW, { runs: 1 }, { runs: 2 }])
    const names = Object.entries(outlook.hosts).map(([outcome, peers]) => [outcome, peers.map(({ name }) => name)])
    assert.deepEqual(Object.fromEntries(names), {
      reverts: ['web-1'],
      stays: ['web-2'],
      safe: ['web-3'],
      unknown: ['web-4']
    })
    assert.match(warnings.join(), /^web-2 \S+ will not be rolled back/)
  })

  it('expects no "revert" anywhere if one host has shown that the release has no migration', () => {
    const { outlook, warnings, objection } = predict(2, [UNCHANGED, NEW, { runs: 1, missed: true }])
    assert.deepEqual([outlook.mayRevert, warnings, objection], [false, [], undefined])
  })

  it('keeps --undo-on-failure from a rollback that would or might run "revert"', () => {
    assert.match(predict(2, [MIGRATED, { runs: 1 }]).objection!, /would run "revert" on web-1.*upstart undo IntSet/s)
    const unsettled: Host[] = [{ runs: 2 }, { runs: 1, missed: true }, { runs: 1, phase: 'transforming' }]
    for (const host of unsettled)
      assert.match(predict(2, [{ runs: 1 }, host]).objection!, /might run "revert" on web-2/)
    assert.equal(predict(2, [{ runs: 1 }, { runs: 1, phase: 'returning' }]).objection, undefined)
    assert.equal(predict(2, [MIGRATED], 'restore').objection, undefined)
  })

  it('lets --undo-on-failure take back the release before a correction that no host has installed, unless that runs "revert"', () => {
    assert.match(predict(3, [MIGRATED, { runs: 1 }], 'revert').objection!, /would run "revert" on web-1/)
    assert.equal(predict(3, [MIGRATED, { runs: 1 }], 'restore').objection, undefined)
  })
})

describe('Q40 undo of the correction of a release whose old code failed in the rehearsal', () => {
  const CORRECTION = { corrects: 2, irreversible: 2 }
  const REFUSED = /version 3 cannot be undone: it corrects version 2, whose rehearsal showed/
  const undo =
    (logged: Partial<LoggedUpgrade>, ...hosts: Host[]) =>
    () =>
      decideUndo(statusOf(3, hosts, logged), NAME, {})

  it('is refused, whether the release has recorded the finding or a peer still publishes it', () => {
    assert.throws(undo(CORRECTION, { runs: 3, rehearsal: { version: 3, scope: 'data', isReversible: false } }), REFUSED)
    assert.throws(undo(CORRECTION, { runs: 2 }, { runs: 1 }), REFUSED)
    assert.throws(undo({ corrects: 2 }, { runs: 3, rehearsal: { version: 2, isIrreversible: true } }), REFUSED)
  })

  it('is allowed once a rehearsal has shown otherwise, unless a host still runs the corrected release', () => {
    const shown = { runs: 3, rehearsal: { version: 3, isReversible: true } }
    assert.doesNotThrow(undo(CORRECTION, shown))
    assert.throws(undo(CORRECTION, shown, { runs: 2 }), REFUSED)
  })

  it('trusts a rehearsal of release 0.5.0 only if it has left nothing out', () => {
    const rehearsed = (notCompared: number): Host => ({ runs: 3, rehearsal: { version: 3, totals: { notCompared } } })
    assert.doesNotThrow(undo(CORRECTION, rehearsed(0)))
    assert.throws(undo(CORRECTION, rehearsed(1)), REFUSED)
  })

  it('is allowed if no host has migrated, or if the rollback does not take back that release', () => {
    assert.doesNotThrow(undo(CORRECTION, { runs: 1 }))
    assert.doesNotThrow(undo({ irreversible: 2 }, { runs: 3 }))
  })
})
