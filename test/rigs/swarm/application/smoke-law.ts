/** Plays the smoke tests of releases, and judges law 14: a release stays on its first host, and on trial, until its test has passed. */
import type { Machine } from '../../../../sim/machine/machine.ts'
import type { Effect } from '../../../../src/overlay/protocol/events.ts'
import type { Chronicle, ObservedTest, ShippedRelease } from './chronicle.ts'
import type { Observations } from './observations.ts'

const countsStill = (chronicle: Chronicle, release: ShippedRelease): boolean =>
  release.smokeTestMs !== undefined && chronicle.isStanding(release) && !chronicle.isOrdered('hasten', release)

const hasPassed = ({ tests }: ShippedRelease): boolean => tests.some(({ outcome }) => outcome === 'passed')

/** Returns a failure that a peer has been told, and that no command can have ended. */
export function findFailedTest(
  { chronicle, told }: Observations,
  { index }: Machine,
  release: ShippedRelease
): ObservedTest | undefined {
  if (!countsStill(chronicle, release) || release.wasCleared) return undefined
  const retries = chronicle.listOrders('retry', release).length
  return release.tests.find((one) => told[index]!.failedTests.has(one) && one.retries === retries)
}

export function judgeTestedStart(seen: Observations, machine: Machine, release: ShippedRelease): void {
  const { chronicle, journal, running, told } = seen
  if (!countsStill(chronicle, release)) return
  const report = (text: string): void =>
    journal.report('law 14', `${machine.id} starts version ${release.version}, ${text}`)
  if (findFailedTest(seen, machine, release) !== undefined) report('whose smoke test it knows to have failed')
  if (hasPassed(release)) return journal.meet('law 14: a host follows after a smoke test')
  // These hosts are canaries even if another one has gone first.
  if (release.schedule === 'pinned' && machine.index === 0) return
  // A reachable host replaces an offline canary (S54). A canary starts the release again after the control of its comparison.
  const otherCanaries = [...release.triedBy].filter((one) => one.up && one !== machine)
  if (release.schedule === 'pair' && otherCanaries.length < 2) return
  const first = running.find((other) => {
    if (other === machine || chronicle.installed.get(other.index) !== release.version) return false
    return told[machine.index]!.reaches(other)
  })
  if (first !== undefined) report(`before it has passed its smoke test on ${first.id}`)
}

/** It is called before the chronicle takes the peer's word. */
export function judgeTestedClearing(seen: Observations, machine: Machine, release: ShippedRelease): void {
  if (!countsStill(seen.chronicle, release)) return
  if (hasPassed(release) && findFailedTest(seen, machine, release) === undefined) return
  seen.journal.report('law 14', `${machine.id} clears version ${release.version} without its smoke test`)
}

/** Begins a run, and returns its duration and the function that ends it. */
export function beginTest(
  { chronicle, journal }: Observations,
  machine: Machine,
  { version }: Extract<Effect, { type: 'smoke-test' }>
): { durationMs: number; end(): 'passed' | 'failed' } {
  const release = chronicle.get(version)!
  if (release.smokeTestMs === undefined)
    journal.report('law 14', `${machine.id} runs a smoke test for version ${version}, which is a rollback`)
  if (release.tests.some(({ outcome }) => outcome === 'failed')) journal.meet('law 14: a failed smoke test runs again')
  const test: ObservedTest = { node: machine.index, process: machine.process }
  release.tests.push(test)
  const end = (): 'passed' | 'failed' => {
    const fails = chronicle.faultOf(version) === 'silent' || chronicle.failsAllRequests(release)
    test.retries = chronicle.countRetries(release, machine)
    test.outcome = fails ? 'failed' : 'passed'
    return test.outcome
  }
  return { durationMs: release.smokeTestMs ?? 0, end }
}
