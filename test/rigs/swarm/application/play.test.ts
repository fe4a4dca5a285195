import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import type { ApplicationEpisode, ApplicationStep } from '../../../../sim/swarm/application-episode.ts'
import { simplifyApplicationEpisode } from '../../../../sim/swarm/shrink.ts'
import { shrink } from '../../../../sim/swarm/shrinker.ts'
import type { Authority, Effect, Event } from '../../../../src/overlay/protocol/events.ts'
import { targetOf } from '../../../../src/overlay/protocol/lifecycle.ts'
import { HALT_KEYS, STEADY_RELEASES } from '../../../../src/overlay/protocol/snapshot.ts'
import type { Rehearsals } from '../../../../src/overlay/rollout/scheduling/rehearsals.ts'
import { option, step, upstart } from '../../../../src/remedy.ts'
import { isAcceptance } from '../../../../src/upgrade/peer-rehearsal.ts'
import type { Standing } from '../../../../src/upgrade/standing/standing.ts'
import { type DaemonHost, SimulatedDaemon } from '../daemon.ts'
import { OBJECT, SIDE_OBJECT } from './chronicle.ts'
import { playApplication } from './play.ts'

/** Each line has an episode that once failed, and the behaviour that it shows. The first one has a halt and a night. */
const EPISODES: (ApplicationEpisode & { story: string })[] = readFileSync(
  join(import.meta.dirname, 'episodes.jsonl'),
  'utf8'
)
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line))

class ForgetfulDaemon extends SimulatedDaemon {
  constructor(host: DaemonHost, authority: Authority) {
    const { disk } = host.machine
    for (const key of [...disk.keys()]) if (key.startsWith(HALT_KEYS)) disk.delete(key)
    super(host, authority)
  }
}

class SilentDaemon extends SimulatedDaemon {
  override step(event: Event, now: number): Effect[] {
    return super.step(event, now).filter((effect) => effect.type !== 'send' || effect.message.kind !== 'halt')
  }
}

class TrustingDaemon extends SimulatedDaemon {
  constructor(host: DaemonHost, authority: Authority) {
    super(host, authority)
    this.queries.standings.hosts.exceedLimits = () => false
  }
}

class BlamingDaemon extends SimulatedDaemon {
  constructor(host: DaemonHost, authority: Authority) {
    super(host, authority)
    const { standings } = this.queries
    const judge = standings.judge.bind(standings)
    standings.judge = (object, one) =>
      standings.at(object, one).exceedsLimits ? { standing: 'faulty' } : judge(object, one)
  }
}

class AbortingDaemon extends SimulatedDaemon {
  override status(): Status {
    const status = super.status()
    const remedy = [option('abort', 'if it fails', step('stop it', upstart`abort 2`))]
    return { ...status, fleetProblems: status.fleetProblems!.map((one) => ({ ...one, remedy })) }
  }
}

/** It skips every schedule once the fleet has another service. */
class EntangledDaemon extends SimulatedDaemon {
  constructor(host: DaemonHost, authority: Authority) {
    super(host, authority)
    const { statements, log } = this.queries
    const hastened = statements.hastened.bind(statements)
    statements.hastened = (hash) => log.schema.versions(SIDE_OBJECT).length > 0 || hastened(hash)
  }
}

/** Like release 0.11.0, it trusts the data of the canary: it does not compare a version that another host runs. */
class UncomparingDaemon extends SimulatedDaemon {
  #mayCompare: Rehearsals['mayCompare'] | undefined

  override step(event: Event, now: number): Effect[] {
    const rehearsals = this.queries.objects.get(OBJECT)?.host.rehearsals
    const isServed = (version: number): boolean =>
      this.queries.records().some(({ objects }) => objects[OBJECT]?.version === version)
    if (rehearsals !== undefined) {
      this.#mayCompare ??= rehearsals.mayCompare.bind(rehearsals)
      rehearsals.mayCompare = (state) => this.#mayCompare!(state) && !isServed(targetOf(state.phase))
    }
    return super.step(event, now)
  }
}

/** It takes the changes that a start makes to its own data for a loss. */
class UnlearningDaemon extends SimulatedDaemon {
  override step(event: Event, now: number): Effect[] {
    const isExplained = event.type === 'rehearsal' && event.result?.comparison && event.result.level === undefined
    const isControl = this.queries.objects.get(OBJECT)?.state.phase.name !== 'proving'
    return super.step(
      isExplained && isControl ? { type: 'rehearsal', object: OBJECT, number: event.number } : event,
      now
    )
  }
}

class ForgetfulAdviser extends SimulatedDaemon {
  override status(): Status {
    const status = super.status()
    const remedy = [option('replace', null, step('correct it', upstart`deploy`))]
    return { ...status, fleetProblems: status.fleetProblems!.map((one) => ({ ...one, remedy })) }
  }
}

class ImpatientDaemon extends SimulatedDaemon {
  constructor(host: DaemonHost, authority: Authority) {
    super(host, authority)
    this.queries.smokeGate.awaited = () => undefined
  }
}

class UntestingDaemon extends SimulatedDaemon {
  constructor(host: DaemonHost, authority: Authority) {
    super(host, authority)
    this.queries.smokeGate.isOpen = () => true
  }
}

/** It takes a rehearsal on any schema for one on the present schema. */
class SchemaIgnoringDaemon extends SimulatedDaemon {
  constructor(host: DaemonHost, authority: Authority) {
    super(host, authority)
    this.queries.runs!.stampSchemaFor = ({ entry }) => entry.hash
  }
}

/** It takes `hasten` for an acceptance of all findings. */
class HastyDaemon extends SimulatedDaemon {
  constructor(host: DaemonHost, authority: Authority) {
    super(host, authority)
    const { statements, log } = this.queries
    const approved = statements.approved.bind(statements)
    statements.approved = (target) =>
      approved(target) || log.chain.some(({ hash }) => statements.hastened(hash) && isAcceptance({ target }, hash))
  }
}

class VerdictLosingDaemon extends SimulatedDaemon {
  constructor(host: DaemonHost, authority: Authority) {
    host.machine.disk.delete(STEADY_RELEASES)
    super(host, authority)
  }
}

/** Its status makes `deploy` believe that every host is held, so that it can name none to go first. */
class CanaryDrawingDaemon extends SimulatedDaemon {
  override status(): Status {
    const status = super.status()
    const hold = { target: null, of: { labels: {} } } as Status['pauses'][number]
    return { ...status, pauses: [hold] }
  }
}

/** It changes the standing that its status gives to one version. */
const misjudging = (version: number, standing: Standing): typeof SimulatedDaemon =>
  class extends SimulatedDaemon {
    override status(): Status {
      const status = super.status()
      const isMisjudged = status.log.length > 2
      const log = status.log.map((one) => (isMisjudged && one.version === version ? { ...one, standing } : one))
      return { ...status, log }
    }
  }

const TESTED: ApplicationStep = { what: 'deploy', schedule: 'immediate', smokeTestMs: 40_000, thenMs: 100_000 }
const MIGRATION = { durationMs: 3000, ending: 'succeeds' } as const
const REHEARSED = { what: 'deploy', schedule: 'immediate', migrateOnce: MIGRATION, hasDatabase: true } as const
const RELEASE: ApplicationStep = { what: 'deploy', schedule: 'immediate', thenMs: 60_000 }
const HALT: ApplicationStep = { what: 'deploy', schedule: 'default', fault: 'errors', thenMs: 120_000 }
const OUTAGE: ApplicationStep[] = [
  { what: 'deploy', schedule: 'default', thenMs: 400_000, until: 'proven' },
  { what: 'trouble', kind: 'crashes', host: 'all', lastsMs: 90_000, thenMs: 80_000 }
]

const LATER_WAVE: ApplicationStep[] = [
  { what: 'hold', host: 1, thenMs: 1000 },
  {
    what: 'deploy',
    schedule: 'pinned',
    fault: 'late',
    migrateOnce: { durationMs: 3000, ending: 'succeeds' },
    thenMs: 200_000
  },
  { what: 'resume', thenMs: 20_000 },
  { what: 'correct', fixingMs: 0, thenMs: 0 }
]

/** Plays the steps after a first release, with sound peers and then with faulty ones. */
async function assertFound(
  steps: ApplicationStep[],
  Faulty: typeof SimulatedDaemon,
  kind: RegExp,
  more: Partial<ApplicationEpisode> = {}
): Promise<void> {
  const first: ApplicationStep = { what: 'deploy', schedule: 'immediate', thenMs: 60_000 }
  const episode = { seed: 1, hosts: 2, steps: [first, ...steps], ...more }
  assert.deepEqual((await playApplication(episode)).breaches, [])
  assert.match((await playApplication(episode, Faulty)).breaches.map((one) => one.kind).join(), kind)
}

describe('scripts/swarm --application', function () {
  this.timeout(120_000)
  for (const { story, ...episode } of EPISODES)
    it(story, async () => assert.deepEqual((await playApplication(episode)).breaches, []))

  it('a peer that loses its stored halts breaks law 1', async () => {
    const { breaches } = await playApplication(EPISODES[0]!, ForgetfulDaemon)
    assert.equal(breaches[0]?.rule, 'law 1')
  })

  it('a peer that sends a release without its halt breaks law 2', () =>
    assertFound(
      [HALT, { what: 'remove', host: 'reporter', thenMs: 10_000 }, { what: 'add', thenMs: 10_000 }],
      SilentDaemon,
      /without its halt/
    ))

  it('a peer that clears a halted release breaks law 8', () => assertFound([HALT], TrustingDaemon, /law 8/))

  it('a peer that blames a good release for an outage breaks law 9', () => assertFound(OUTAGE, BlamingDaemon, /law 9/))

  it('a remedy that aborts a good release breaks law 10', () => assertFound(OUTAGE, AbortingDaemon, /law 10/))

  it('a peer that another service leads to another release breaks law 11', () =>
    assertFound(
      [{ what: 'deploy', schedule: 'pinned', fault: 'flaky', thenMs: 120_000, sideAtMs: 20_000 }],
      EntangledDaemon,
      /law 11/
    ))

  it('a peer that takes back its verdict breaks law 12', () => assertFound(OUTAGE, BlamingDaemon, /law 12/))

  it('a remedy whose correction has to wait for a halted release breaks law 13', () =>
    assertFound(LATER_WAVE, ForgetfulAdviser, /law 13/))

  it('a host that does not wait for a smoke test breaks law 14', () =>
    assertFound([{ ...TESTED, schedule: 'gradual' }], ImpatientDaemon, /law 14.*before it has passed/))

  it('a peer that clears an untested release breaks law 14', () =>
    assertFound([TESTED], UntestingDaemon, /law 14.*without its smoke test/))

  it('a peer that forgets a failed smoke test breaks law 14', () =>
    assertFound(
      [
        { ...TESTED, fault: 'silent' },
        { what: 'all-off', isClean: false, quietMs: 0, thenMs: 1000 },
        { what: 'on', host: 'bystander', thenMs: 100_000 }
      ],
      VerdictLosingDaemon,
      /law 14/
    ))

  it('a host that repeats a failed run without a new rehearsal breaks law 16', () =>
    assertFound(
      [
        { ...REHEARSED, migrateOnce: { ...MIGRATION, ending: 'fails' }, thenMs: 40_000 },
        { what: 'migrate-again', back: 0, thenMs: 40_000 }
      ],
      SchemaIgnoringDaemon,
      /law 16.*earlier schema/
    ))

  it('a host that lets a plain hasten skip the rehearsal of a database breaks law 16', () =>
    assertFound(
      [
        { ...REHEARSED, fault: 'destructive', thenMs: 5000 },
        { what: 'hasten', back: 0, thenMs: 40_000 }
      ],
      HastyDaemon,
      /law 16.*without a rehearsal/
    ))

  it('a deploy that draws a new canary for each bad release breaks law 17 @long', () =>
    assertFound(Array(4).fill({ ...HALT, thenMs: 50_000 }), CanaryDrawingDaemon, /law 17/))

  it('an undo that offers no way past a cleared bad release breaks law 18 @long', () =>
    assertFound(
      [
        { what: 'deploy', schedule: 'immediate', fault: 'silent', thenMs: 60_000 },
        { ...HALT, fault: 'broken', thenMs: 40_000 },
        { what: 'go-back', thenMs: 0 }
      ],
      misjudging(1, 'withdrawn'),
      /law 18: no advice/
    ))

  it('an undo --to that refuses a good release breaks law 18 @long', () =>
    assertFound(
      [RELEASE, RELEASE, { what: 'undo-to', back: 2, isForced: false, thenMs: 30_000 }],
      misjudging(1, 'withdrawn'),
      /law 18.*does not return/
    ))

  it('a host that trusts the data of the canary breaks law 19', () =>
    assertFound(
      [
        { what: 'trouble', kind: 'duplicates', host: 1, lastsMs: 200_000, thenMs: 0 },
        { what: 'deploy', schedule: 'pinned', thenMs: 150_000 }
      ],
      UncomparingDaemon,
      /law 19.*a loss that nobody has accepted/
    ))

  it('a host that takes "hasten" for an acceptance breaks law 19 @long', () =>
    assertFound(
      [
        { what: 'deploy', schedule: 'manual', fault: 'loses-data', thenMs: 5000 },
        { what: 'hasten', back: 0, thenMs: 60_000 }
      ],
      HastyDaemon,
      /law 19.*a loss that nobody has accepted/
    ))

  it('a host that halts for the sessions that every start clears breaks law 19 @long', () =>
    assertFound([RELEASE], UnlearningDaemon, /law 19.*has lost nothing/, { clearsSessions: true }))

  it('a plain undo that ends a soak breaks law 5 @long', () =>
    assertFound(
      [
        { what: 'deploy', schedule: 'long-soak', thenMs: 40_000 },
        { what: 'deploy', schedule: 'manual', thenMs: 20_000 },
        { what: 'undo', thenMs: 30_000 }
      ],
      misjudging(2, 'good'),
      /law 5.*forward to uncleared code/
    ))

  it('a failure is shrunk to the steps and hosts that it needs', async () => {
    const hasNight = async ({ steps }: ApplicationEpisode) => steps.some(({ what }) => what === 'all-off')
    const { hosts, steps } = (await shrink(EPISODES[0]!, simplifyApplicationEpisode, hasNight, 50)).best
    assert.deepEqual([hosts, steps.map(({ what }) => what)], [1, ['all-off']])
  })
})
