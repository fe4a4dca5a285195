/** What peers, the status and `deploy` do with the other services, and with the next release, after an abort. */
import assert from 'node:assert/strict'
import { checkPassedAborts } from '../../../../node/authoring/application/passed-aborts.ts'
import { listNumbered, replacementFor } from '../../../../node/cli/authoring/init-history.ts'
import { appendRollback } from '../../../../node/peer/status/remedies/version-remedies.ts'
import { forecast } from '../../../../node/peer/status/rollout/forecast.ts'
import type { Remedy } from '../../../../src/remedy.ts'
import { manual } from '../../../../src/schedule/dsl.ts'
import { MAX_REPLACED } from '../../../../src/upgrade/manifest.ts'
import { ServiceHosts } from '../../../src/overlay/rollout/service-hosts.ts'

const commandsOf = (remedy: Remedy): string[] =>
  remedy.map(({ steps }) => steps.map(({ command }) => command?.argv.slice(1).join(' ')).join('; '))

/** Shelf is version 1 and Mail is version 2. Version 3 of Shelf has failed on `peer-b`, and runs on `peer-a`. */
function withFaultyShelf(kind: 'install' | 'class' = 'install', releases = {}) {
  const hosts = new ServiceHosts(releases)
  hosts.ship('Shelf', { kind })
  hosts.ship('Mail')
  return { hosts, faulty: hosts.ship('Shelf', { kind, failsOn: ['peer-b'] }) }
}

function check(hosts: ServiceHosts, object: string): string[] {
  const status = hosts.status()
  return checkPassedAborts(status, object)
}

const listAbortProblems = (hosts: ServiceHosts) =>
  hosts
    .status()
    .fleetProblems!.filter(({ kind }) => kind === 'aborted')
    .map(({ subject, remedy }) => [subject.version, commandsOf(remedy!)[0]])

describe('an abort in a fleet with several services (SPEC L11)', () => {
  for (const isAbortedFirst of [true, false])
    it(`L11: stops neither another application ${isAbortedFirst ? 'after' : 'before'} it, nor the correction`, () => {
      const { hosts, faulty } = withFaultyShelf()
      if (isAbortedFirst) hosts.abort(faulty)
      const mail = hosts.ship('Mail', { when: manual() })
      if (!isAbortedFirst) hosts.abort(faulty)
      hosts.state({ what: 'approve', target: mail.hash })
      assert.deepEqual([...hosts.versions('Mail'), forecast(hosts.status(), '4').state], [4, 4, 'done'])
      assert.deepEqual(listAbortProblems(hosts), [[3, 'deploy --service Shelf']])
      assert.deepEqual([check(hosts, 'Shelf'), check(hosts, 'Mail')], [[], []])
      hosts.ship('Shelf')
      assert.deepEqual(hosts.versions('Shelf'), [5, 5])
      assert.deepEqual([hosts.status().forecast?.state, hosts.status().fleetProblems], ['done', []])
    })

  it('L11: still stops the releases that a correction can replace along with it', () => {
    const { hosts, faulty } = withFaultyShelf()
    hosts.abort(faulty)
    hosts.ship('Shelf')
    hosts.ship('Mail')
    assert.deepEqual([...hosts.versions('Shelf'), ...hosts.versions('Mail')], [3, 1, 5, 5])
    hosts.ship('Shelf')
    assert.deepEqual(hosts.versions('Shelf'), [6, 6])
  })

  it('L26: peers skip an aborted release that had been paused', () => {
    const { hosts, faulty } = withFaultyShelf()
    hosts.state({ what: 'pause', target: faulty.hash })
    hosts.abort(faulty)
    hosts.ship('Mail')
    hosts.ship('Shelf')
    assert.deepEqual(hosts.versions('Shelf'), [5, 5])
  })

  it('L11: an aborted first version stops no new service, and its application starts with the next release', () => {
    const hosts = new ServiceHosts()
    hosts.abort(hosts.ship('Shelf', { when: manual() }))
    hosts.ship('Mail')
    hosts.ship('Shelf')
    assert.deepEqual([...hosts.versions('Mail'), ...hosts.versions('Shelf')], [2, 2, 3, 3])
  })

  for (const kind of ['restore', 'revert'] as const)
    it(`L26: an appended rollback (${kind}) relieves the host that runs the release, and the next release reaches both`, () => {
      const { hosts, faulty } = withFaultyShelf()
      hosts.ship('Mail')
      const status = hosts.status()
      assert.deepEqual(commandsOf([appendRollback(status, status.log[2]!, 'Shelf', null)]), [
        'abort 3; undo Shelf --append'
      ])
      hosts.abort(faulty)
      hosts.ship('Shelf', { kind })
      const { text, remedy } = forecast(hosts.status(), '5')
      assert.deepEqual([hosts.versions('Shelf'), commandsOf(remedy)], [[5, 1], ['deploy --service Shelf']])
      assert.match(text, /version 3 never ran on .*peer-b/)
      hosts.ship('Mail')
      hosts.ship('Shelf')
      assert.deepEqual(hosts.versions('Shelf'), [7, 7])
    })

  it('L11: an aborted application stops no class, and `init` replaces nothing for that class', () => {
    const { hosts, faulty } = withFaultyShelf()
    hosts.abort(faulty)
    const status = hosts.status()
    assert.equal(replacementFor(status, listNumbered(status)), undefined)
    hosts.ship('Cart', { kind: 'class' })
    assert.equal(replacementFor(hosts.status(), ['Cart']), undefined)
    hosts.ship('Cart', { kind: 'class' })
    assert.deepEqual(hosts.versions('Cart'), [5, 5])
  })

  it('L11: an aborted class stops the other classes but no application, for as long as it can be replaced', () => {
    const { hosts, faulty } = withFaultyShelf('class')
    hosts.abort(faulty)
    assert.match(check(hosts, 'Mail').join(), /version 3 of Shelf is aborted, and its replacement will have to contain/)
    hosts.ship('Cart', { kind: 'class' })
    hosts.ship('Mail')
    assert.deepEqual([...hosts.versions('Cart'), ...hosts.versions('Mail')], [0, 0, 5, 5])
    assert.deepEqual(
      listAbortProblems(hosts).map(([version]) => version),
      [3]
    )
    while (hosts.network.world.entries.length < faulty.version + MAX_REPLACED - 2) hosts.ship('Mail')
    assert.equal(check(hosts, 'Mail').length, 1)
    hosts.ship('Mail')
    assert.throws(() => check(hosts, 'Mail'), { code: 'StaleParent' })
  })
})
