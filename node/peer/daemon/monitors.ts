/** The layer of the daemon that monitors the peer itself: its connections, fleet membership, settings, identity and health. */

import { authority } from '../../../src/overlay/protocol/record-signing.ts'
import type { Problem } from '../config/setting-problems.ts'
import { DISK_IS_FULL } from './event-loop.ts'
import { IdentityConflict } from './joining/identity-conflict.ts'
import { Bootstrap, Dials, hasJoinedIn, Joining } from './joining/joining.ts'
import { OldPeers } from './joining/old-peers.ts'
import type { OwnAnnex } from './reports/own-annex.ts'
import type { OwnProblems } from './reports/own-problems.ts'
import { createOwnReports } from './reports/own-sources.ts'
import { createStopLogger } from './reports/planned-stops.ts'
import { createServerReporter } from './reports/server-report.ts'
import { SettingsMonitor, sourceOf } from './reports/settings-monitor.ts'
import type { Resources } from './resources.ts'
import type { RunningCore } from './running-core.ts'

export interface Monitors {
  readonly dials: Dials
  readonly joining: Joining
  readonly settings: SettingsMonitor
  readonly conflict: IdentityConflict
  readonly oldPeers: OldPeers
  readonly problems: OwnProblems
  readonly annex: OwnAnnex
}

export function createMonitors(below: Resources & RunningCore): Monitors {
  const { options, store, snapshot, trust, key, network, release, core, loop, upcalls, post, now } = below
  const { data: directory, log, checks = [] } = options

  const dials = new Dials(core.id, post)
  const bootstrap = new Bootstrap({
    core,
    addresses: options.bootstrap,
    source: sourceOf(options.sources, 'bootstrap'),
    dials,
    network,
    now
  })
  upcalls.on('dialled', (peer, addresses, error) => bootstrap.onDial(peer, addresses, error))

  const joining = new Joining({ core, bootstrap, store, hasJoined: hasJoinedIn(snapshot), log, now })
  upcalls.on('settled', () => joining.poll())

  const settings = new SettingsMonitor({ ...below, bootstrap, joining })
  for (const check of checks) settings.add(check)
  settings.add(() => release.problems())
  // The peer is about to exit. If nothing restarts it, only the recorded problem tells local commands why it is gone.
  upcalls.on('replaced', () => void settings.problems())
  const fullDisk: Problem = {
    source: sourceOf(options.sources, 'data'),
    value: directory,
    grade: 'bad',
    cause: DISK_IS_FULL,
    fault: { kind: 'disk', fields: { full: true } },
    fix: 'free up space on that disk; the peer will then resume automatically'
  }
  settings.add(() => (loop.isHeld ? [fullDisk] : []))

  const conflict = new IdentityConflict({
    key,
    network,
    store,
    directory,
    log,
    post,
    maySearch: options.borrowed === undefined,
    addressesOf: (peer) => core.view.get(peer)?.addresses ?? [],
    alarm: (name, text) => loop.alarm(name, text),
    changed: () => settings.problems(),
    withdrawn: (reason, duplicates) => upcalls.emit('withdrawn', reason, duplicates)
  })
  upcalls.on('contested', (addresses) => conflict.onContested(addresses))
  settings.add(() => conflict.problems())

  upcalls.on('settled', createServerReporter(core, directory, log))
  upcalls.on('settled', createStopLogger(core, log, now))

  const reports = createOwnReports(below, settings)
  const oldPeers = new OldPeers({ core, network, log, openRecord: authority(trust, key.seed).openRecord })
  upcalls.on('settled', () => oldPeers.poll())
  reports.problems.add(() => oldPeers.problems())

  return { dials, joining, settings, conflict, oldPeers, ...reports }
}
