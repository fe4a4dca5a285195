/** Everything that can happen next in a small world. Each event changes a copy of that world. */
import { findVersion } from '../../../../src/upgrade/standing/evidence.ts'
import { foreseeRollbackTarget } from '../../../../src/upgrade/standing/rollback-target.ts'
import { judgeVersion } from '../../../../src/upgrade/standing/standing.ts'
import {
  type Gate,
  type Host,
  listReports,
  observe,
  type Plan,
  reportOf,
  type Symptom,
  type Version,
  versionAt,
  type World
} from './world.ts'

export type WorldEvent = [name: string, apply: (world: World) => void]

const MAX_HOSTS = 3
const MAX_RELEASES = 3
const UNTRIED = {
  takenBack: false,
  aborted: false,
  opened: false,
  hastened: false,
  served: false,
  steady: false,
  worked: false,
  left: null
}

export const newHost = (): Host => ({ state: 'on', held: 0, reports: [] })

function append(world: World, facts: Pick<Version, 'restores' | 'defect' | 'gate' | 'run'>, origin?: number): void {
  const number = world.versions.length + world.others + 1
  world.versions.push({ number, origin: origin ?? number, ...facts, ...UNTRIED, cleared: world.versions.length === 0 })
}

function takeBack(world: World, kept: number): void {
  for (const one of world.versions) one.takenBack ||= one.number > kept
}

export function deploy(world: World, defect: Version['defect'], gate: Gate): void {
  const service = observe(world)
  const restores = foreseeRollbackTarget(service) ?? 0
  const later = service.versions.filter(({ version }) => version > restores)
  const faulty = later.find((one) => judgeVersion(service, one).standing === 'faulty')
  if (faulty !== undefined) takeBack(world, faulty.version - 1)
  append(world, { restores, defect, gate, run: world.sharesDatabase ? 'pending' : 'none' })
}

function undo(world: World): void {
  const { number, origin, defect } = versionAt(world, world.versions.at(-1)!.restores)!
  takeBack(world, number)
  append(world, { restores: 0, defect, gate: 'none', run: 'none' }, origin)
}

function endReports(host: Host, isOver: (version: number) => boolean): void {
  host.reports = host.reports.filter(({ version }) => !isOver(version))
}

function report(host: Host, version: number, symptom: Symptom): void {
  endReports(host, (other) => other === version)
  host.reports = [...host.reports, { version, symptom }]
}

/** A host stores the faults that it has shown on the versions before its next one. */
function leave(world: World, host: Host, target: Version): void {
  const service = observe(world)
  for (const { version } of host.reports.filter((one) => one.version < target.number)) {
    const { fault } = judgeVersion(service, findVersion(service, version)!)
    if (!fault?.peers.includes(String(world.hosts.indexOf(host)))) continue
    versionAt(world, version)!.left ??= fault.cause === 'crashes' || fault.cause === 'requests' ? fault.cause : 'halted'
  }
}

export function follow(world: World, host: Host, plan: Plan): void {
  const target = versionAt(world, plan.target?.number)!
  if (plan.step === 'waits') return
  if (plan.step === 'migrates') {
    for (const one of world.versions)
      if (one.number < target.number && ['pending', 'failed', 'stuck'].includes(one.run)) one.run = 'overtaken'
    target.run = 'running'
  } else if (target.defect === 'installation') report(host, target.number, 'installation')
  else {
    leave(world, host, target)
    host.held = target.number
    endReports(host, (version) => version <= target.number)
    target.served = true
    target.cleared ||= target.gate !== 'canary' || (target.hastened && target.left === null)
  }
}

export function endRun({ versions }: World): void {
  for (const one of versions) if (one.run === 'running') one.run = one.defect === 'migration' ? 'failed' : 'succeeded'
}

/** A minute of requests shows a defect, or else lets the host recover from its own trouble. */
export function serve(world: World, host: Host): void {
  const one = versionAt(world, host.held)!
  one.steady ||= one.defect !== 'crash'
  if (one.defect === 'crash' || one.defect === 'requests') return report(host, one.number, one.defect)
  one.worked = true
  endReports(host, (version) => version === one.number)
  one.cleared ||= !one.aborted && one.left === null && listReports(world, one).length === 0
}

function* listOfHost(world: World, at: number, plan: Plan): Generator<WorldEvent> {
  const host = world.hosts[at]!
  const event = (name: string, apply: (host: Host, world: World) => unknown): WorldEvent => [
    `host ${at} ${name}`,
    (next) => apply(next.hosts[at]!, next)
  ]
  if (host.state === 'removed') return
  yield event('is removed', (one) => {
    one.state = 'removed'
    endReports(one, (version) => versionAt(world, version)!.cleared)
  })
  if (host.state === 'off') return yield event('restarts', (one) => Object.assign(one, { state: 'on' }))
  yield event('stops', (one) => Object.assign(one, { state: 'off' }))
  if (plan.step !== 'waits') yield event(plan.step, (one, next) => follow(next, one, plan))
  if (plan.step === 'installs')
    yield event('fails to install', (one) => report(one, plan.target!.number, 'installation'))
  if (host.held === 0) return
  yield event('serves', (one, next) => serve(next, one))
  const backup = world.versions.find(({ served }) => served)!.number
  if (backup < host.held) yield event('is restored', (one) => Object.assign(one, { held: backup }))
  if (reportOf(host, host.held) !== undefined) return
  for (const symptom of ['crash', 'requests'] as const)
    yield event(`has its own fault (${symptom})`, (one) => report(one, one.held, symptom))
}

function* listOfVersion(world: World, one: Version): Generator<WorldEvent> {
  const set = (name: string, change: Partial<Version>): WorldEvent => [
    `${name} ${one.number}`,
    (next) => Object.assign(versionAt(next, one.number)!, change)
  ]
  if (one.run === 'running') yield ['the run ends', endRun]
  if (one.takenBack) return
  if (one.run === 'pending') yield set('a crash loses the run of', { run: 'stuck' })
  if (!one.aborted) yield set('abort', { aborted: true })
  if (!one.cleared) yield set('hasten', { hastened: true })
  if (one.gate === 'approval') yield set('approve', { opened: true })
  if (one.gate === 'window') yield set('open or close the window of', { opened: !one.opened })
  if (listReports(world, one).length === 0 && one.left === null) return
  const retry = (next: World) => {
    versionAt(next, one.number)!.left = null
    for (const host of next.hosts) endReports(host, (version) => version === one.number)
  }
  yield [`retry ${one.number}`, retry]
}

export function* listEvents(world: World, plans: Plan[]): Generator<WorldEvent> {
  for (const [at, plan] of plans.entries()) yield* listOfHost(world, at, plan)
  for (const one of world.versions) yield* listOfVersion(world, one)
  if (world.hosts.length < MAX_HOSTS) yield ['add a host', (next) => next.hosts.push(newHost())]
  if (world.versions.filter(({ number, origin }) => number === origin).length >= MAX_RELEASES) return
  if (world.others === 0) yield ['deploy another service', (next) => next.others++]
  if (world.versions.at(-1)?.restores) yield ['undo', undo]
  const release = (defect: Version['defect'], gate: Gate): WorldEvent => [
    `deploy (defect ${defect}, gate ${gate})`,
    (next) => deploy(next, defect, gate)
  ]
  for (const gate of ['none', 'canary', 'approval', 'window'] as const) yield release(null, gate)
  for (const defect of ['crash', 'requests'] as const) yield* [release(defect, 'none'), release(defect, 'canary')]
  yield release('installation', 'canary')
  if (world.sharesDatabase) yield release('migration', 'none')
}
