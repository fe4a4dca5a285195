/** The advice after a rehearsal has halted a version. It should lead to a corrected version that has a rollback. */

import assert from 'node:assert/strict'
import { mkdtempDisposableSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { failureNotes } from '../../../../node/cli/authoring/init-history.ts'
import { offerToAccept } from '../../../../node/cli/deploy/finding-questions.ts'
import { remedyLines } from '../../../../node/cli/remedy-text.ts'
import { acceptAll, awaitConfirmation, expandSetNames } from '../../../../node/cli/rollout/accept.ts'
import { REHEARSAL_KINDS } from '../../../../node/peer/status/problems/rehearsal-kinds.ts'
import { acceptFindings, offerAcceptance, remedyForFinding } from '../../../../node/peer/status/remedies/remedies.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { ALARMS, meaningOf } from '../../../../src/overlay/protocol/alarms.ts'
import { formatRemedy, type RemedyOption, usualOptions } from '../../../../src/remedy.ts'
import { ADDRESS, FakeFleet } from '../fake-fleet.ts'
import { inProcess } from '../in-process.ts'

describe('the advice after a finding', () => {
  /** @param rollbacks whether version 2 and each later version has a rollback */
  function haltedStatus(...rollbacks: boolean[]): Status {
    const { status } = new FakeFleet()
    const [first] = status.log
    status.log = [first!, ...rollbacks.map((rollback, at) => ({ ...first!, version: at + 2, rollback }))]
    status.peers[0]!.rehearsals = {
      IntSet: { version: 2, scope: 'all', level: 'data', findings: ['rows went missing'], notes: [], skipped: [] }
    }
    return status
  }

  function adviceFor(status: Status): string {
    const row = REHEARSAL_KINDS['rehearsal-finding']
    const surroundings = { status: { ...status, health: [] }, findHostFix: () => undefined }
    const [problem] = row.find(surroundings) as Parameters<typeof row.remedy>[0][]
    return formatRemedy(row.remedy(problem!, { ...surroundings, alike: [problem!], peers: problem!.peers! }))
  }

  it('is to ship a corrected copy of the version, and "init --running" says so too', () => {
    const status = haltedStatus(true)
    for (const text of [adviceFor(status), ...failureNotes(status)])
      assert.match(text, /^(?!.*upstart undo).*upstart init --again 2.*upstart deploy/)
    assert.equal(failureNotes(status).length, 1)
  })

  it('L24: is one command for all findings, which says that data is at stake', () => {
    const status = haltedStatus(true)
    const [earlier] = status.peers
    const commands = () => adviceFor(status).match(/(?<=upstart accept 2 )[^;]+/g)
    assert.match(adviceFor(status), /upstart retry 2/, 'a result that 0.3.0 has stored has no ids')
    const ranks = ['values', 'failures', 'data', 'data', 'values', 'failures'] as const
    const ranked = ranks.map((rank, at) => ({ id: `${rank}:${at}`, rank }))
    const totals = { open: 6, accepted: 0, notCompared: 0 }
    const current = {
      ...earlier!,
      peer: 'other',
      rehearsals: { IntSet: { ...earlier!.rehearsals!['IntSet']!, ranked, totals } }
    }
    const all = '--only data:2 data:3 failures:1 failures:5 values:0 values:4'
    status.peers = [current]
    assert.deepEqual(commands(), [`${all} --wait`])
    assert.match(adviceFor(status), /if you intend the change of the data, the failures and the changed values/)
    status.peers = [earlier!, current]
    assert.deepEqual(commands(), [all])
  })

  function statusReporting(ids: readonly string[], more = {}): Status {
    const status = haltedStatus(true)
    const ranked = ids.map((id) => ({ id, rank: 'failures', ...more }))
    Object.assign(status.peers[0]!.rehearsals!['IntSet']!, { ranked, totals: { open: ids.length } })
    return status
  }

  it('begins with the correction if the migration may hang, and says that accepting it may cause an outage', () => {
    const adviseOn = (cause: string): RemedyOption[] => {
      const status = statusReporting([`IntSet:not-compared:${cause}`], { rank: 'unknown' })
      return usualOptions(remedyForFinding(status, 2, status.peer))
    }
    for (const cause of ['time', 'database']) {
      assert.deepEqual(
        adviseOn(cause).map(({ action }) => action),
        ['replace', 'retry', 'accept']
      )
      assert.match(formatRemedy(adviseOn(cause)), /causes an outage\): upstart accept/)
    }
    assert.doesNotMatch(formatRemedy(adviseOn('space')), /outage/)
  })

  it('is not contradicted by an alarm, whose advice has no blanks', () => {
    assert.equal(meaningOf('UpgradeFailed')!.fix, 'See what to do: `upstart status`.')
    for (const name of Object.keys(ALARMS)) assert.doesNotMatch(meaningOf(name)!.fix, /VERSION|SERVICE|: :/)
  })

  it('L24: a command waits until the reachable peers have confirmed its acceptance, but not for other findings', async () => {
    using directory = mkdtempDisposableSync(join(tmpdir(), 'upstart-acceptance-'))
    for (const line of ['keygen me', 'root new --open --root me.pub --sign me'])
      await inProcess(directory.path, line.split(' '), 'upstart')
    const root = join(directory.path, 'root.json')
    const countPolls = async (...statuses: Status[]): Promise<number> => {
      let polls = 0
      const connect = async () => ({ ...(await new FakeFleet().connect()), status: async () => statuses[polls++]! })
      const options = { root, peer: [ADDRESS], for: 60_000, interval: 1 }
      await awaitConfirmation(connect, { version: 2, ids: ['a'] }, options, {
        out: () => assert.fail(),
        error: assert.fail
      })
      return polls
    }
    const outdated = statusReporting(['a'])
    assert.equal(await countPolls(outdated, outdated, statusReporting(['a'], { accepted: true })), 3)
    assert.equal(await countPolls(statusReporting(['b'])), 1)
    outdated.peers[0]!.missed = true
    assert.equal(await countPolls(outdated), 1)
  }).timeout(60_000)

  it('L24: "accept" covers only the reported findings if data would be lost', () => {
    const status = statusReporting(['a'])
    for (const one of [status, ...status.peers]) Object.assign(one, { takesAcceptances: true })
    const decide = () => acceptAll({ status, hash: 'hash', version: 2 }, { describe: () => undefined } as never)
    assert.deepEqual(decide(), { what: 'accept', target: 'hash', ids: ['a'] })
    Object.assign(status.peers[0]!.rehearsals!['IntSet']!, { level: 'responses' })
    assert.partialDeepStrictEqual(decide(), { what: 'approve' })
  })

  it('Q40: deploy does not ask again about findings that it has accepted', async () => {
    const said: string[] = []
    const steps = {
      options: {},
      terminal: { ask: assert.fail },
      statusAt: async () => statusReporting(['a']),
      say: (line: string) => said.push(line)
    }
    assert.equal(await offerToAccept(steps as never, 2, 0, new Set(['a'])), false)
    assert.match(said.join(), /accepted, but .* has not confirmed/)
  })

  const printAcceptance = (status: Status): string => remedyLines(offerAcceptance(status, 2), 200, '').join()

  it('L24: has one short name for many findings, which covers no other finding', () => {
    const ids = Array.from({ length: 19 }, (_, at) => `IntSet:stored:table:part${at}`)
    const name = /accept 2 --only (19-findings@\w{8}) --wait$/.exec(printAcceptance(statusReporting(ids)))![1]!
    assert.ok(adviceFor(statusReporting(ids)).includes(ids.join(' ')), 'programs still get the ids')
    const expand = (status: Status): string[] => expandSetNames(status, 2, [name])
    assert.deepEqual(expand(statusReporting(ids)), ids)
    assert.deepEqual(expand(statusReporting(ids, { accepted: true })), ids)
    assert.deepEqual(expand(statusReporting(['IntSet:lost:a', ...ids])), ids)
    assert.deepEqual(expand(statusReporting(ids.with(3, 'IntSet:lost:a'))), [name])
  })

  it('names no earlier version for a failed start', () => {
    const status = statusReporting(['IntSet:failure:start:of:versions:1_:2_:3@11111111'])
    assert.match(printAcceptance(status), /--only 1-finding@\w{8} --wait$/)
  })

  it('says how to go back after a release without a rollback', () => {
    assert.match(adviceFor(statusReporting(['IntSet:no-rollback'])), /--restore-data/)
    assert.doesNotMatch(adviceFor(statusReporting(['IntSet:fails:get'])), /--restore-data/)
  })

  it('says that the old code will fail on a shared database, and offers "hasten"', () => {
    const advise = (id: string, more = {}): string => {
      const status = statusReporting([id])
      Object.assign(status.peers[0]!.rehearsals!['IntSet']!, { hasDatabase: true, ...more })
      return adviceFor(status)
    }
    const isIrreversible = true
    const failing = advise('IntSet:old-code-fails:GET:/', { isIrreversible })
    assert.match(failing, /old code will fail .* will need --force.*upstart accept 2 (?!.*--wait).*upstart hasten 2/)
    assert.match(advise('IntSet:required:orders:gift'), /old code will fail .*upstart hasten 2/)
    assert.match(advise('IntSet:vanished:orders:note', { isIrreversible }), /old code may fail .*upstart hasten 2/)
    for (const id of ['IntSet:vanished:orders:note', 'IntSet:fails:GET:/'])
      assert.doesNotMatch(advise(id), /old code|hasten/)
  })

  it('does not offer --restore-data for a shared database', () => {
    const status = statusReporting(['IntSet:no-rollback'])
    status.log.at(-1)!.migrateOnce = { id: 'run', object: 'IntSet', version: 2, peer: 'peer', state: 'pending' }
    assert.match(adviceFor(status), /"undo" will need --force, and you would have to restore the old schema/)
  })

  it('L24: says when failures that nobody intends may be accepted', () => {
    const conditionFor = (...ranks: ('failures' | 'data')[]) =>
      acceptFindings(
        { version: 2 },
        ranks.map((rank) => ({ id: rank, rank })),
        true
      )[0]!.when
    assert.equal(conditionFor('failures'), 'if you intend the failures, or if only a rehearsal has them')
    assert.equal(conditionFor('failures', 'data'), 'if you intend the failures and the change of the data')
  })

  it('L24: keeps the commands in one option if the ids need several acceptances', () => {
    const findings = Array.from({ length: 100 }, (_, at) => ({ id: `${'x'.repeat(70)}:${at}`, rank: 'data' as const }))
    const [{ steps }, ...others] = acceptFindings({ version: 2 }, findings, true) as [RemedyOption]
    assert.deepEqual([steps.length > 3, others], [true, []])
    assert.deepEqual(
      steps.flatMap(({ command }) => command!.argv.slice(4)),
      [...findings.map(({ id }) => id), '--wait']
    )
  })

  it('is to replace the version if it has no rollback, or if "undo" would act on a later version', () => {
    for (const status of [haltedStatus(false), haltedStatus(true, true)]) {
      assert.match(adviceFor(status), /upstart abort 2.*upstart init --running/)
      assert.doesNotMatch([adviceFor(status), ...failureNotes(status)].join('\n'), /upstart undo/)
    }
  })
})
