/** What `undo` makes of a status and of `--to` (SPEC U41). */
import assert from 'node:assert/strict'
import { describeChoice } from '../../../../../node/cli/applications/undo/undo-notes.ts'
import { listDataRisks, offerRestore } from '../../../../../node/cli/applications/undo/undo-outlook.ts'
import {
  checkAppendable,
  decideUndo,
  findNamedVersion,
  type UndoRequest
} from '../../../../../node/cli/applications/undo/undo-target.ts'
import { findUndone } from '../../../../../node/cli/authoring/undo.ts'
import type { RunStatus } from '../../../../../node/peer/status/applications/run-status.ts'
import { listReturnable, nameRelease } from '../../../../../node/peer/status/remedies/rollback-choice.ts'
import { leaveVersion } from '../../../../../node/peer/status/remedies/version-remedies.ts'
import { withStandings } from '../../../../../node/peer/status/report/service-summary.ts'
import type { LoggedUpgrade, Status } from '../../../../../node/peer/status/report/status.ts'
import { formatRemedy } from '../../../../../src/remedy.ts'
import type { Hop } from '../../../../../src/upgrade/application/migration-history.ts'
import { FakeFleet } from '../../fake-fleet.ts'

type Logged = Partial<LoggedUpgrade>

const NAME = 'IntSet'
const GOOD: Logged = {}
const FAULTY: Logged = { standing: 'faulty', release: { stage: 'served' } }
const SOAKING: Logged = { standing: 'on trial', release: { stage: 'served' } }
const NEVER_STARTED: Logged = { standing: 'faulty', release: { stage: 'waiting' } }
const UNDONE = { standing: 'withdrawn', release: undefined, wasServed: true } as unknown as Logged
const BLOG: Logged = { classes: [{ name: 'Blog', object: 'Blog', calls: {} }] }
const rollbackTo = (restores: number) =>
  ({ application: 'rollback', restores, fromServiceFile: undefined }) as unknown as Logged
const migrating = (version: number, state: RunStatus['state'] = 'succeeded'): Logged => ({
  migrateOnce: { id: 'run', object: NAME, version, peer: 'peer', state }
})

/** Version N is from the commit aaaaaaN. @param running the version of each host */
function statusOf(versions: readonly Logged[], ...running: number[]): Status {
  const { status } = new FakeFleet()
  const log = versions.map((own, at): LoggedUpgrade => {
    const version = at + 1
    const named = { version, hash: `h${version}`, description: `aaaaaa${version} Edition ${version}` }
    const sound = { standing: 'good', release: { stage: 'cleared' }, available: true, rollback: true } as const
    return { ...status.log[0]!, ...named, ...sound, application: 'release', fromServiceFile: true, ...own }
  })
  const [peer] = status.peers
  const peers = running.map((version, at) => ({
    ...peer!,
    name: `web-${at + 1}`,
    release: '0.10.0',
    objects: { [NAME]: { ...peer!.objects[NAME]!, version } }
  }))
  return { ...status, log, peers }
}

const decide = (status: Status, request: UndoRequest = {}) => decideUndo(status, NAME, request)!
const notesOn = (status: Status, request?: UndoRequest): string =>
  describeChoice(status, status.log.at(-1)!, decide(status, request)).join('\n')

describe('U41 the version that --to names', () => {
  const status = statusOf(
    [
      GOOD,
      GOOD,
      BLOG,
      { description: 'aaaaaa2 with uncommitted changes Edition 2' },
      { description: '1234567 Digits' }
    ],
    5
  )
  const find = (given: string, object: string | undefined = NAME): number =>
    findNamedVersion(status, object, given).version

  it('is a number, or a commit of any length', () => {
    const given = ['1', 'aaaaaa1', 'AAAAAA1', `aaaaaa1${'f'.repeat(33)}`, '1234', '1234567']
    assert.deepEqual(
      given.map((one) => find(one)),
      [1, 1, 1, 1, 5, 5]
    )
  })

  it('is the release without uncommitted changes if a commit has several', () => {
    assert.equal(find('aaaaaa2'), 2)
  })

  it('belongs to one service, so the command needs no name', () => {
    const { undone, named } = findUndone(status, undefined, '1')
    assert.deepEqual([undone.version, named], [5, 1])
    assert.equal(findUndone(status, undefined, 'aaaaaa3').undone.version, 3)
  })

  it('is never guessed', () => {
    for (const given of ['3', 'aaaaaa3', '0', '12', '123', 'bbbbbbb', 'HEAD~2', ''])
      assert.throws(() => find(given), { code: 'Usage', fix: /upstart history/ }, given)
    assert.throws(() => find('aaaa'), { code: 'Usage', fix: /undo --to 2.*undo --to 1/ })
  })

  it('is suggested if the operator has passed it in place of a service', () => {
    for (const given of ['2', 'aaaaaa1'])
      assert.throws(() => findUndone(status, given, undefined), { fix: new RegExp(`upstart undo --to ${given}$`) })
    assert.throws(() => findUndone(status, 'Blug', undefined), { fix: /name one of/ })
  })

  it('is refused for a class, with the ways that work', () => {
    const ofClass = { application: undefined, fromServiceFile: undefined } as unknown as Logged
    const refusal = { kind: 'NoRollback', fix: /upstart undo IntSet.*upstart init --running/ }
    for (const given of ['1', '12', 'bbbbbbb', 'v1']) {
      assert.throws(() => findUndone(statusOf([ofClass, ofClass, ofClass], 3), undefined, given), refusal)
      assert.throws(() => findUndone(statusOf([ofClass, ofClass, BLOG], 2), NAME, given), refusal)
    }
    assert.throws(() => findUndone(statusOf([ofClass, ofClass, BLOG], 2), undefined, '1'), refusal)
  })
})

describe('U41 undo of an application', () => {
  it('says which code serves after a hotfix that never started, and how to go further back', () => {
    const told = /version 2 \(aaaaaa2 Edition 2\) serves on web-1.*upstart undo --to 1\b/
    assert.match(notesOn(statusOf([GOOD, GOOD, NEVER_STARTED], 2)), told)
    assert.throws(() => decide(statusOf([GOOD, GOOD, UNDONE, rollbackTo(2)], 4)), { kind: 'NoRollback', message: told })
    assert.equal(notesOn(statusOf([GOOD, GOOD, FAULTY], 2, 3)), '')
  })

  it('passes a release whose smoke test is pending or has failed', () => {
    const after = (state: 'pending' | 'failed' | 'passed'): number => {
      const tested = { ...SOAKING, smokeTest: { object: NAME, state, peers: [] } }
      return decide(statusOf([GOOD, tested, FAULTY], 3)).target.version
    }
    assert.deepEqual([after('pending'), after('failed'), after('passed')], [1, 1, 2])
  })

  it('moves no host forward to a soaking release unless it is named, even if that host is offline', () => {
    const status = statusOf([GOOD, SOAKING, SOAKING], 3, 1)
    status.peers[1]!.missed = true
    assert.equal(decide(status).target.version, 1)
    assert.match(notesOn(status, { named: 2 }), /moves web-2\b.* forward to version 2/)
  })

  it('counts a release as cleared if the peers have forgotten it', () => {
    const forgotten = { standing: undefined, release: undefined } as unknown as Logged
    assert.equal(decide(statusOf([forgotten, forgotten, FAULTY], 3, 1)).target.version, 2)
  })

  it('returns to a withdrawn release only with --force, and only if a host has served it', () => {
    const after = (second: Logged) => statusOf([GOOD, second, rollbackTo(1), GOOD], 4)
    assert.throws(() => decide(after(UNDONE), { named: 2 }), { kind: 'NoRollback', fix: /undo --to 2 --force/ })
    assert.equal(decide(after(UNDONE), { named: 2, force: true }).target.version, 2)
    const unserved = after({ ...UNDONE, wasServed: undefined } as unknown as Logged)
    assert.throws(() => decide(unserved, { named: 2, force: true }), { kind: 'NoRollback', fix: /undo --to 1$/ })
    // A peer of upstart-peer 0.9.0 forgets that, but the host has it in its own history.
    unserved.peers[0]!.migrations = { [NAME]: { version: 4, changed: [[1, 2]], unchanged: [] } }
    assert.equal(decide(unserved, { named: 2, force: true }).target.version, 2)
  })

  it('offers deploy, and no older release, for a withdrawn release that is newer than the current code', () => {
    const status = statusOf([GOOD, GOOD, UNDONE, rollbackTo(2)], 4)
    assert.throws(() => decide(status, { named: 3 }), {
      fix: /^to go forward again, [^;]*upstart deploy; [^;]*--to 3 --force$/
    })
  })

  it('sends nothing if the newest version is that rollback, unless a host has failed to install it', () => {
    const status = statusOf([GOOD, UNDONE, rollbackTo(1)], 3, 2)
    assert.equal(decide(status, { named: 1 }), undefined)
    Object.assign(status.peers[1]!.objects[NAME]!, { failed: [{ version: 3, reason: 'no revert' }] })
    assert.equal(decide(status, { named: 1 }).isPacked, false)
  })

  it('needs --force once the rehearsal of a migration has failed in the old code, even before any host has upgraded', () => {
    const after = (state: RunStatus['state']): Status => {
      const status = statusOf([GOOD, { ...SOAKING, ...migrating(2, state) }], 1)
      status.peers[0]!.rehearsals = {
        [NAME]: { version: 2, scope: 'all', findings: [], notes: [], skipped: [], isIrreversible: true }
      }
      return status
    }
    assert.throws(() => decide(after('succeeded')), { code: 'OldCodeFails', fix: /upstart undo IntSet --force/ })
    assert.equal(decide(after('succeeded'), { force: true }).target.version, 1)
    assert.deepEqual(decide(after('pending')).untried, [])
  })

  it('takes only a complete rehearsal of the database as a trial on its new schema', () => {
    const listUntried = (result: object): readonly number[] => {
      const status = statusOf([GOOD, migrating(2)], 2)
      const totals = { open: 0, accepted: 0, notCompared: 0 }
      status.peers[0]!.rehearsals = {
        [NAME]: { version: 2, scope: 'all', findings: [], notes: [], skipped: [], totals, ...result }
      }
      return decide(status).untried
    }
    assert.deepEqual(listUntried({ hasDatabase: true }), [])
    const gaps = [
      { version: 1 },
      { isPartial: true },
      { totals: { notCompared: 1 } },
      { hasDatabase: undefined, hasRolledBack: true }
    ]
    for (const gap of gaps) assert.deepEqual(listUntried({ hasDatabase: true, ...gap }), [2])
  })

  it('remembers a finding from any release in between', () => {
    const status = statusOf([GOOD, GOOD, GOOD, { irreversible: 2 }], 4)
    status.peers[0]!.rehearsals = {
      [NAME]: { version: 4, scope: 'all', findings: [], notes: [], skipped: [], isReversible: true }
    }
    assert.throws(() => decide(status, { named: 1 }), { kind: 'NoRollback', fix: /undo --to 1 --force/ })
    assert.deepEqual(listReturnable(status, NAME), [2, 3])
  })

  it('remembers a finding although a correction has disproved a later one, and the bundle in between is gone', () => {
    const status = statusOf([GOOD, GOOD, UNDONE, { corrects: 3, irreversible: 3, earlierIrreversible: [2] }], 4)
    status.peers[0]!.rehearsals = {
      [NAME]: { version: 4, scope: 'all', findings: [], notes: [], skipped: [], isReversible: true }
    }
    assert.throws(() => decide(status, { named: 1 }), { message: /rehearsal of version 2/ })
    assert.deepEqual(listReturnable(status, NAME), [2])
  })

  it('names the releases that may have changed the data', () => {
    const status = statusOf([GOOD, migrating(2), UNDONE, rollbackTo(2), GOOD, NEVER_STARTED], 5)
    const listUntried = (hasData: boolean) => decideUndo(status, NAME, { named: 1 }, { hasData })!.untried
    assert.deepEqual([listUntried(false), listUntried(true)], [[2], [2, 3, 5]])
  })

  it('does not blame a release whose installation has left the data as it was', () => {
    const warn = (versions: Logged[], changed: Hop[], unchanged: Hop[]): string => {
      const status = statusOf(versions, 4)
      status.peers[0]!.migrations = { [NAME]: { version: 4, changed, unchanged } }
      const choice = decideUndo(status, NAME, { named: 1 }, { hasData: true })
      return listDataRisks(status, status.log[3]!, { first: 2, hosts: {}, mayRevert: false, choice }).join()
    }
    const [second, third, fourth] = [2, 3, 4].map((to): Hop => [to - 1, to]) as [Hop, Hop, Hop]
    const plain = [GOOD, GOOD, GOOD, GOOD]
    assert.match(warn(plain, [third], [second, fourth]), /^version 3 \([^)]*\) may have changed the data/)
    assert.match(warn(plain, [], [fourth]), /^version 2 \([^)]*\),? (and )?version 3 \([^)]*\) may have/)
    assert.match(warn(plain, [], [second, third, fourth]), /^version 1 .* no "migrate" has changed/)
    assert.match(warn([GOOD, migrating(2), GOOD, GOOD], [], [second, third, fourth]), /^version 2 \([^)]*\) may have/)
  })

  it('shows "git revert" with the migrations kept if the code is gone or forgotten', () => {
    for (const first of [{ available: undefined } as unknown as Logged, { ordered: ['forget' as const] }]) {
      const status = statusOf([first, GOOD, GOOD], 3)
      const fix = /git revert --no-commit aaaaaa1\.\.HEAD.*git checkout HEAD -- MIGRATIONS.*upstart deploy/
      assert.throws(() => decide(status, { named: 1 }), { code: 'CodeUnavailable', fix })
      assert.deepEqual(listReturnable(status, NAME), [2])
    }
  })

  it('crosses a breaking change only with the rollback that was packed with it', () => {
    assert.equal(decide(statusOf([GOOD, { api: 2 }], 2), { named: 1 }).isPacked, true)
    assert.throws(() => decide(statusOf([GOOD, { api: 2 }, { api: 2 }], 3), { named: 1, force: true }), {
      kind: 'NoRollback'
    })
  })

  it('names the original release of a rollback, with its commit and subject', () => {
    const status = statusOf([GOOD, UNDONE, rollbackTo(1), UNDONE, rollbackTo(3)], 5)
    assert.equal(nameRelease(status, 5), 'version 1 (aaaaaa1 Edition 1)')
  })

  it('names that release in the history too, and shortens a long subject', () => {
    const long = { description: `aaaaaa1 Show <b> and $& ${'word '.repeat(40)}` }
    const status = statusOf([long, UNDONE, rollbackTo(1), UNDONE, rollbackTo(3)], 5)
    const item = { kind: 'entry' as const, at: null, version: 5, hash: 'h5', description: 'back', keys: [] }
    const summary = `aaaaaa1 Show <b> and $& ${'word '.repeat(11).trim()}…`
    assert.partialDeepStrictEqual(withStandings([item], status), [
      { description: `back to version 1, from ${summary}` }
    ])
    assert.equal(nameRelease(status, 5), `version 1 (${summary})`)
  })

  it('tells every reason that --force would override', () => {
    const refuses = (versions: Logged[], message: RegExp): void =>
      assert.throws(() => decide(statusOf(versions, versions.length), { named: 2 }), { message })
    refuses([GOOD, { ...UNDONE, wasAborted: true }, rollbackTo(1)], /is withdrawn, and was faulty: it was aborted/)
    refuses([GOOD, UNDONE, { corrects: 2 }], /is withdrawn, and was faulty: a later release corrects it/)
    refuses([GOOD, UNDONE, rollbackTo(1)], /is withdrawn: it has been undone or replaced;/)
    const crashing = { ...FAULTY, fault: { cause: 'crashes' as const, peers: [] } }
    refuses([GOOD, crashing, GOOD], /is faulty, because it crashes;/)
    const both = /a rollback fails on the migrated data.*Also, version 2 .* is faulty, because it crashes/
    refuses([GOOD, crashing, GOOD, { irreversible: 3 }], both)
  })

  it('needs an abort after a version of another service only for a host that has no direct way', () => {
    const status = statusOf([GOOD, FAULTY, BLOG], 2, 1)
    const check = (isIndirect: boolean) => () => checkAppendable(status, NAME, decide(status), isIndirect)
    assert.doesNotThrow(check(false))
    assert.throws(check(true), { fix: /upstart abort 2.*upstart undo --to 1/ })
    status.log[1]!.aborted = true
    assert.doesNotThrow(check(true))
  })

  it('is what the remedies offer after a rollback to faulty code, or after a version of another service', () => {
    const advise = (status: Status, version: number): string => formatRemedy(leaveVersion(status, version, null))
    assert.match(
      advise(statusOf([GOOD, FAULTY, UNDONE, { ...rollbackTo(2), ...FAULTY }], 4), 4),
      /upstart undo --to 1$/
    )
    assert.match(advise(statusOf([GOOD, FAULTY, FAULTY, BLOG], 3), 3), /upstart undo --to 1$/)
  })
})

describe('L31 --restore-data', () => {
  function isOffered(versions: Logged[]): boolean {
    const status = statusOf(versions, versions.length)
    status.peers[0]!.previousStates = [{ object: NAME, version: 1, until: 2_000_000_000 }]
    return offerRestore(status, status.log.at(-1)!, '').length > 0
  }

  it('is offered after any rollback, but not for a shared database', () => {
    assert.deepEqual([isOffered([GOOD, GOOD]), isOffered([GOOD, UNDONE, rollbackTo(1)])], [true, true])
    assert.deepEqual([isOffered([GOOD, migrating(2)]), isOffered([GOOD, migrating(2), rollbackTo(1)])], [false, false])
    assert.equal(isOffered([GOOD, UNDONE, UNDONE, rollbackTo(1)]), true)
  })

  it('is offered only if a host keeps the data of the version that the rollback restores', () => {
    assert.deepEqual([isOffered([GOOD, GOOD, GOOD]), isOffered([GOOD, GOOD, UNDONE, rollbackTo(2)])], [false, false])
    const skipped = statusOf([GOOD, GOOD, GOOD], 3)
    skipped.peers[0]!.previousStates = [{ object: NAME, version: 1, until: 2_000_000_000 }]
    skipped.peers[0]!.migrations = { [NAME]: { version: 3, changed: [[1, 3]], unchanged: [] } }
    assert.equal(offerRestore(skipped, skipped.log.at(-1)!, '').length, 1)
  })

  it('comes after the rollback without "revert", once that command has failed', () => {
    const afterFailure = (rollback: Logged): Status => {
      const status = statusOf([GOOD, UNDONE, { ...rollbackTo(1), ...NEVER_STARTED, ...rollback }], 2)
      const [host] = status.peers
      host!.previousStates = [{ object: NAME, version: 1, until: 2_000_000_000 }]
      Object.assign(host!.objects[NAME]!, { phase: 'idle', failed: [{ version: 3, reason: 'it exited with 1' }] })
      return status
    }
    const reverting = afterFailure({ runsRevert: true })
    assert.throws(() => decide(reverting), /keeps all writes: upstart undo --to 1;.*--restore-data/s)
    assert.match(formatRemedy(leaveVersion(reverting, 3, null).slice(0, 1)), /upstart undo --to 1$/)
    assert.doesNotMatch(formatRemedy(leaveVersion(afterFailure({}), 3, null)), /undo --to/)
  })

  it('works with any earlier release, and a finding about the migrated data does not matter', () => {
    const restore = (status: Status, request: UndoRequest) =>
      decide(status, { ...request, restoresData: true })!.target.version
    const status = statusOf([GOOD, GOOD, { irreversible: 3 }], 3)
    assert.deepEqual(
      [undefined, 2, 1].map((named) => restore(status, { named })),
      [2, 2, 1]
    )
    const afterFault = statusOf([GOOD, FAULTY, GOOD], 3)
    assert.equal(restore(afterFault, {}), 1)
    assert.throws(() => restore(afterFault, { named: 2 }), /undo --to 2 --restore-data --force/)
    assert.equal(restore(afterFault, { named: 2, force: true }), 2)
  })
})
