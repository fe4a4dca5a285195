/** Attaches the platform to the daemon. Every peer starts here, so that there is only one kind of peer. */

import { join } from 'node:path'
import { option, step, upstart } from '../../src/remedy.ts'
import { MAX_ROOTS_BYTES, openTrust } from '../../src/trust/trust.ts'
import { readBounded } from '../base/files/bounded-file.ts'
import { ofFile } from '../base/os/system-errors.ts'
import type { Configuration } from '../peer/config/settings.ts'
import { type StartedPeer, startDaemon } from '../peer/daemon/daemon.ts'
import type { AttachPlatform } from '../peer/daemon/platform.ts'
import type { PeerOptions } from '../peer/daemon/resources.ts'
import { AdoptionRequests } from './adoption/daemon/adoptions.ts'
import type { ReturningService } from './adoption/daemon/returning-service.ts'
import { Applications } from './applications/daemon/applications.ts'
import { spareCodeOf } from './applications/spare-code.ts'
import { publishPatches } from './hosts/daemon/patch-reports.ts'
import { watchTurns } from './hosts/daemon/turn-watch.ts'
import { isNamedByProblem, LaterComparisonService } from './recovery/daemon/later-comparison-service.ts'
import { Recoveries } from './recovery/daemon/recoveries.ts'
import { RehearsalService } from './rehearsal/daemon/rehearsal-service.ts'
import { StateGuard } from './rescue/state-guard.ts'
import { Servers } from './servers/daemon/servers.ts'

/** @throws Refusal */
export const startPeer = (options: PeerOptions): Promise<StartedPeer> => startDaemon(options, attachPlatform)

/** Starts a peer from a configuration that refers to the trust root by file name. @throws Refusal */
export async function startConfigured(
  configuration: Configuration,
  options: Pick<PeerOptions, 'log' | 'failed' | 'left' | 'sources' | 'source' | 'checks' | 'booting'>
): Promise<StartedPeer> {
  const rootBytes = await readRoot(configuration.root, `--root ${configuration.root}`)
  return await startPeer({ ...configuration, rootBytes, awaitsPorts: true, ...options })
}

/** @throws Refusal if the file cannot be read, or is no valid root */
export async function readRoot(path: string, name = `the option root ${path}`): Promise<Uint8Array> {
  const rootBytes = await readBounded(
    path,
    MAX_ROOTS_BYTES,
    [
      option('repair', null, step('specify the root.json of the fleet')),
      option('repair', 'for a new fleet', step('create a root file', upstart`root new --root PUBLICKEY --sign KEYFILE`))
    ],
    name
  )
  ofFile(name, () => openTrust(rootBytes))
  return rootBytes
}

const attachPlatform: AttachPlatform = (below, site, objects, calls) => {
  const { options, host, upcalls, annex, settings } = below
  const spareCode = spareCodeOf(join(options.data, 'host'), host)
  const applications = new Applications(below, { ...site, spareCode }, (object) => objects().serving(object))
  const servers = new Servers(below)
  const writersOf = (object: string) => applications.writersOf(object)
  const stateGuard = new StateGuard({ ...below, objects, writersOf, unitOf: (object) => servers.unitOf(object) })
  // The objects start, and their earlier states are swept, before the other layers exist.
  site.previous!.protect((state) => isNamedByProblem(below.core, state))
  const returning = new Map<string, ReturningService>()
  const stopTasks: (() => void)[] = []
  let rehearsals: RehearsalService
  let later: LaterComparisonService
  let adoptions: AdoptionRequests
  let recoveries: Recoveries
  return {
    supervision: {
      extension: applications.extension,
      stateGuard,
      spareCode,
      openServer: (init) => servers.open(init),
      beginRecovery: (attempt, order) => recoveries.begin(attempt, order),
      // The comparisons need the supervisor, so they exist only once all layers do.
      comparisons: {
        prepare: (upgrade) => rehearsals.comparisons.prepare(upgrade),
        watchStart: (object, start) => rehearsals.comparisons.watchStart(object, start),
        release: (object) => rehearsals.comparisons.release(object)
      }
    },
    applications,
    get recoveries() {
      return recoveries
    },
    returning,
    get rescueMs() {
      return stateGuard.stopMs
    },
    activityOf: (object) => stateGuard.watchOf(object).activity,
    weighLack: async (...states) =>
      (await import('./recovery/daemon/lack-weight.ts')).weighLack(host, options.data, ...states),
    problems: () => [...servers.problems(), ...stateGuard.problems()],
    listFindings: () => rehearsals.details(),
    onComposed: (listeners) => {
      const composed = { ...below, objects: objects() }
      const rehearsing = { ...composed, writersOf, calls: calls(), previous: site.previous! }
      rehearsals = new RehearsalService(
        rehearsing,
        () => annex.publishChanges(),
        () => later.details()
      )
      recoveries = new Recoveries({ ...composed, writersOf, previous: site.previous! })
      upcalls.on('rehearsal', (effect) => rehearsals.perform(effect))
      annex.addFields(() => rehearsals.space.poll())
      annex.addFields(() => rehearsals.poll())
      annex.addFields(() => rehearsals.pollPrograms())

      later = new LaterComparisonService(rehearsing, rehearsals)
      upcalls.on('compareLater', (effect) => later.perform(effect))
      below.problems.add(() => later.problems())

      adoptions = new AdoptionRequests({ ...composed, listeners, returning, data: options.data, log: options.log })
      upcalls.on('settled', () => adoptions.onSettled())
      settings.add(() => adoptions.problems())

      publishPatches({ ...composed, servers })
    },
    onStarted: () => stopTasks.push(watchTurns({ ...below, stateGuard }), stateGuard.start()),
    onJoined: () => {
      adoptions.start()
      // An operator may have deleted states while the peer was stopped, even those of a service that it no longer runs.
      void site.previous?.sweep()
    },
    onClosing: () => {
      adoptions.close()
      for (const stop of stopTasks) stop()
    },
    finishCommands: (boundMs) => applications.finishCommands(boundMs),
    close: (objectsClosed) =>
      Promise.all([later.close(), rehearsals.close(), recoveries.close(), applications.close(objectsClosed)])
  }
}
