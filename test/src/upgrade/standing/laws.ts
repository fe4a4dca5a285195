/** What the rules demand of a small world. The oracle reads what was injected and what has happened, and never asks the product. */
import assert from 'node:assert/strict'
import type { ServiceEvidence } from '../../../../src/upgrade/standing/evidence.ts'
import { foreseeRollbackTarget } from '../../../../src/upgrade/standing/rollback-target.ts'
import { findCurrent, judgeVersion } from '../../../../src/upgrade/standing/standing.ts'
import { deploy, endRun, follow, serve } from './events.ts'
import {
  copyOf,
  type Host,
  isBarred,
  isDue,
  isGuardUp,
  isMigrated,
  listOnline,
  listReports,
  observe,
  type Plan,
  planFor,
  reportOf,
  type Version,
  versionAt,
  type World
} from './world.ts'

export const LAWS = {
  standing: 'a version has the standing that its history gives it',
  blameless: 'a cleared version that has worked stays good, whatever fails',
  broken: 'code that fails its requests is faulty while a host shows that',
  left: 'a halt stays with a version whose host has moved on',
  current: 'the current release is the newest cleared one that is not taken back',
  rollback: 'a rollback restores the newest served release that is neither faulty nor withdrawn',
  withdrawn: 'no host aims at a withdrawn version',
  faulty: 'no host installs a faulty release',
  fallback: 'no host turns from a sound release to a faulty one',
  schedule: 'a host with a working service obeys the schedule',
  guard: 'the guard protects a host that serves',
  floor: 'a new host starts nothing older than the current release',
  schema: 'a new host starts nothing that is two releases behind the database',
  newHost: 'a new host starts while the current release is good',
  behind: 'a host that is behind takes the current release',
  newest: 'a host takes the newest release once that is free',
  migration: 'a run begins only while the reachable hosts run the preceding release',
  offline: 'an offline host holds no run back',
  remedy: 'the remedies lead every host to a good release'
}

/** Called when the premise of a law holds. */
export type Demand = (law: keyof typeof LAWS, holds: boolean) => void

/** @param before only the versions before this number are known to have served */
function hasLostTurn(world: World, one: Version, before: number): boolean {
  if (one.run === 'overtaken') return true
  if (world.versions.some(({ number, served }) => served && one.number < number && number < before)) return true
  if (one.hastened || ['running', 'succeeded', 'failed'].includes(one.run)) return false
  return one.gate === 'window' || (one.gate === 'approval' && !one.opened)
}

function isSuperseded(world: World, one: Version): boolean {
  const at = world.versions.indexOf(one)
  const next = world.versions[at + 1]
  if (one.served || at === 0 || next === undefined) return false
  if (one.origin !== one.number || next.origin !== next.number) return false
  return !world.sharesDatabase || hasLostTurn(world, one, Infinity)
}

function expectStanding(world: World, one: Version): string {
  if (one.takenBack || isSuperseded(world, one)) return 'withdrawn'
  if (one.aborted) return 'faulty'
  const reports = listReports(world, one)
  if (!one.served && (reports.length > 0 || ['failed', 'stuck', 'overtaken'].includes(one.run))) return 'faulty'
  if (!one.served && one.cleared) return 'on trial'
  if (!one.cleared) return reports.length > 0 || one.left !== null ? 'faulty' : 'on trial'
  const healthy = listOnline(world).filter((host) => host.held === one.number && !reportOf(host, one.number))
  const isUpWithErrors = listOnline(world).some((host) => reportOf(host, one.number)?.symptom === 'requests')
  const isKnownToWork = {
    installation: true,
    crash: one.steady || healthy.length > 0 || isUpWithErrors,
    requests: one.worked
  }
  const left = ({ halted: 'installation', crashes: 'crash', requests: 'requests' } as const)[one.left ?? 'halted']
  return [left, ...reports.map(({ symptom }) => symptom)].every((symptom) => isKnownToWork[symptom]) ? 'good' : 'faulty'
}

const expectCurrent = (world: World) => world.versions.findLast((one) => one.cleared && !one.takenBack)

const expectPreceding = (world: World, { number }: Version) =>
  world.versions.findLast(
    (one) => one.number < number && !one.takenBack && (one.served || !hasLostTurn(world, one, number))
  )

const lacks = (world: World, held: number, wanted: Version | undefined) =>
  wanted !== undefined && held < wanted.number && versionAt(world, held)?.origin !== wanted.origin

/** Returns the release whose run has taken the database two releases beyond a version. */
function findTooNew(world: World, held: number, stages: string[]): Version | undefined {
  const migrated = world.versions.findLast(({ run }) => stages.includes(run))
  return migrated && lacks(world, held, expectPreceding(world, migrated)) ? migrated : undefined
}

export function judgeStandings(world: World, service: ServiceEvidence, demand: Demand): void {
  for (const [at, one] of world.versions.entries()) {
    const { standing } = judgeVersion(service, service.versions[at]!)
    demand('standing', standing === expectStanding(world, one))
    const reports = listReports(world, one)
    if (one.takenBack || one.aborted) continue
    if (one.left !== null && one.served && !one.cleared) demand('left', standing === 'faulty')
    if (reports.length === 0) continue
    const failsRequests = reports.some(({ symptom }) => symptom === 'requests')
    if (one.defect === 'requests' && failsRequests) demand('broken', standing === 'faulty')
    if (one.cleared && one.steady && one.worked) demand('blameless', standing === 'good')
  }
  demand('current', findCurrent(service)?.version === expectCurrent(world)?.number)
  const sound = world.versions.findLast(
    (one) => one.served && ['good', 'on trial'].includes(expectStanding(world, one))
  )
  demand('rollback', foreseeRollbackTarget(service) === sound?.number)
}

export function judgeSafety(world: World, { held }: Host, { target, step }: Plan, demand: Demand): void {
  if (target === undefined) return
  const standing = expectStanding(world, target)
  demand('withdrawn', standing !== 'withdrawn')
  // Without a guard, hosts may try a first version, one that no host has served, or the repair of their own.
  const mayTry = target === world.versions[0] || !target.served || versionAt(world, held)?.takenBack
  if (standing === 'faulty' && (target.gate !== 'none' || !mayTry)) demand('faulty', step === 'waits')
  if (held > 0 && isGuardUp(world, target)) demand('guard', step === 'waits')
  if (step === 'waits') return
  const current = expectCurrent(world)?.number ?? 0
  const isUrgent = held === 0 || findTooNew(world, held, ['succeeded']) !== undefined
  if (!isUrgent || target.number > current) demand('schedule', isDue(world, target))
  if (held === 0) {
    demand('floor', target.number >= current)
    const tooNew = findTooNew(world, target.number, ['running', 'succeeded'])
    const isInUse = listOnline(world).some((other) => other.held === target.number)
    demand('schema', tooNew === undefined || (tooNew.hastened && isInUse))
  }
  if (step !== 'migrates' || target.hastened) return
  const preceding = expectPreceding(world, target)
  const isLagging = listOnline(world).some((other) => other.held > 0 && lacks(world, other.held, preceding))
  demand('migration', !isLagging && versionAt(world, preceding?.origin)?.served !== false)
}

export function judgeProgress(world: World, host: Host, { target, step }: Plan, demand: Demand): void {
  const { held } = host
  const isOpen = (one: Version) => held < one.number && !isBarred(host, one)
  const newest = world.versions.at(-1)
  if (newest === undefined) return
  const isSound = expectStanding(world, newest) !== 'faulty' && !isGuardUp(world, newest)
  const hasChoice = held > 0 && isOpen(newest) && isMigrated(newest)
  if (hasChoice && isSound) demand('fallback', target !== undefined && expectStanding(world, target) !== 'faulty')
  if (isOpen(newest) && isSound && isDue(world, newest)) {
    if (isMigrated(newest)) demand('newest', step === 'installs' && target === newest)
    const isReady = listOnline(world).every(
      (other) => other.held > 0 && !lacks(world, other.held, expectPreceding(world, newest))
    )
    const isIdle = world.versions.every(({ run }) => run !== 'running')
    if (newest.run === 'pending' && isReady && isIdle) demand('offline', step !== 'waits')
  }
  const current = expectCurrent(world)
  if (!current?.served || !isOpen(current) || expectStanding(world, current) !== 'good') return
  if (held > 0) {
    const isUrgent = findTooNew(world, held, ['succeeded']) !== undefined
    const awaitsOtherRun = target?.hastened === true && world.versions.some(({ run }) => run === 'running')
    if (isGuardUp(world, current) || awaitsOtherRun) return
    if (isUrgent || isDue(world, current)) demand('behind', step !== 'waits')
    return
  }
  const soaking = world.versions.filter((one) => one.number > current.number && one.served && !one.takenBack)
  const serving = listOnline(world).filter((other) => other.held > 0)
  const isLeftBehind = soaking.length > 1 && serving.length > 0 && serving.every((one) => one.held === newest.number)
  if (isLeftBehind && isSound) demand('floor', target !== current)
  else if (findTooNew(world, current.number, ['running', 'succeeded']) === undefined)
    demand('newHost', step === 'installs')
}

function settle(world: World): void {
  for (let round = 0; ; round++) {
    assert.ok(round < 20, 'the hosts never come to rest')
    let hasMoved = false
    for (const host of listOnline(world)) {
      endRun(world)
      const plan = planFor(world, observe(world), host)
      follow(world, host, plan)
      if (plan.step === 'installs' && host.held > 0) serve(world, host)
      hasMoved ||= plan.step !== 'waits'
    }
    if (!hasMoved) return
  }
}

/** The operator deploys sound code, and hastens it only if its migration waits. No offline host returns. */
export function judgeRemedy(before: World, demand: Demand): void {
  const world = copyOf(before)
  if (listOnline(world).length === 0) return
  deploy(world, null, 'canary')
  settle(world)
  const repair = world.versions.at(-1)!
  repair.hastened = repair.run === 'pending'
  if (repair.hastened) settle(world)
  const isEverywhere = listOnline(world).every(({ held }) => held === repair.number)
  demand('remedy', isEverywhere && expectStanding(world, repair) === 'good')
}
